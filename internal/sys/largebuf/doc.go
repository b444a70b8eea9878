// Package largebuf lets the layers of a node share the one buffer that holds a large log entry.
//
// A [Buffer] knows the CRC-32C of its bytes, so the checksums of frames and records follow without another pass.
// [Gaps] lets a writer lay out a frame around the bytes instead of copying them.
//
// # Reuse
//
// A Buffer from a [Pool] counts its users, and returns to the pool with the last [Buffer.Release]. Nobody has to
// release one: the garbage collector then frees it like any other memory. So there is only one rule. Code that passes
// the bytes to a reader that does not count itself calls [Buffer.Keep] first, and the buffer is never reused.
//
// The users are a follower's mailbox and Raft, an append until it is durable, the WAL's cache, and a subscription until
// its state machine has returned. Every other read of the cache, and every send, keeps the buffer.
package largebuf

// Design decisions about buffers:
//
//   - A buffer is reused only if every reader of its entries has counted itself, and the ordinary read of the log keeps
//     it permanently. If every reader had to release its buffers instead, one forgotten reader would send wrong data.
//     Now it costs an allocation.
