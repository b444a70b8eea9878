package crypt

// The formats of encrypted data:
//
// Encryption belongs to level 2. Entry kind 17 sets or rotates a structure's key, and kind 18 says that a replica has
// dropped its data under older keys (internal/grouppb/keys.proto). A key's record is its 32-bit ID, the structure's 16-byte
// salt and a 16-byte check value. internal/crypt/key.go defines the cipher and the subkeys.
//
//   - Batch, with flag 2: The usual header and lengths, the ciphertext of all payloads, the tag, a random nonce and the
//     key's ID. Bound to: session, first number and lengths.
//   - Base: 16 random bytes, the ciphertext and the tag. Bound to: being the base.
//   - Snapshot: See internal/crypt/stream.go. Bound to: log index, chunk number, and being the last chunk.
//   - Forwarded request: The key's record, and the rest as for the base. The answer has no record. Bound to: the
//     store's name; an answer to its request.
//   - CLI request to a subscriber: See internal/control/inquiry/inquiry.go. Bound to: the structure; an answer to its
//     request.
//
// Field 32 of the shard map lists the rebuilt groups that have been audited. It is not in the digest, so older servers
// may drop it. The shard map has the store's key record as field 31. TestGoldenCiphertext pins the labels, which are in
// internal/crypt.
