package crypt

import (
	"crypto/cipher"
	"encoding/binary"
	"fmt"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TrailerBytes follow the ciphertext of a batch: the tag, the nonce and the key's ID.
const TrailerBytes = tagBytes + nonceBytes + idBytes

const (
	// changesPerSubkey keeps a subkey far below GCM's limit of 2^32 random nonces.
	changesPerSubkey = 1 << 26
	// maxCiphers bounds the cache. Each takes about 1 KiB.
	maxCiphers = 256
)

// Batch identifies consecutive changes of one session.
type Batch struct {
	Session, First uint64
	Lengths        []byte // as they are stored
}

// Batches encrypts and decrypts batches, and caches their subkeys. It is not safe for concurrent use.
type Batches struct {
	Ring *api.Keyring

	ciphers map[scope]cipher.AEAD
	bound   []byte // reused for the additional data
}

type scope struct {
	key           Key
	session, span uint64
}

// prepare returns a batch's cipher, and sets c.bound.
func (c *Batches) prepare(k Key, b Batch) (cipher.AEAD, error) {
	c.bound = append(binary.LittleEndian.AppendUint64(c.bound[:0], b.First), b.Lengths...)
	at := scope{k, b.Session, b.First / changesPerSubkey}
	if aead := c.ciphers[at]; aead != nil {
		return aead, nil
	}
	aead, err := k.cipher(c.Ring, fmt.Sprintf("session %d %d", at.session, at.span))
	if err != nil {
		return nil, err
	}
	if c.ciphers == nil || len(c.ciphers) == maxCiphers {
		c.ciphers = map[scope]cipher.AEAD{}
	}
	c.ciphers[at] = aead
	return aead, nil
}

// Seal appends the ciphertext of a batch's changes, and the trailer, to dst.
func (c *Batches) Seal(dst []byte, k Key, b Batch, random Random, plain []byte) ([]byte, error) {
	aead, err := c.prepare(k, b)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, nonceBytes)
	if err := random(nonce); err != nil {
		return nil, err
	}
	dst = append(aead.Seal(dst, nonce, plain, c.bound), nonce...)
	return binary.LittleEndian.AppendUint32(dst, uint32(k.ID)), nil
}

// Open appends the plaintext of what Seal has appended, which has at least TrailerBytes, to dst.
func (c *Batches) Open(dst []byte, k Key, b Batch, sealed []byte) ([]byte, error) {
	aead, err := c.prepare(k, b)
	if err != nil {
		return nil, err
	}
	end := len(sealed) - nonceBytes - idBytes
	if dst, err = aead.Open(dst, sealed[end:end+nonceBytes], sealed[:end], c.bound); err != nil {
		return nil, k.fail(api.ErrTampered)
	}
	return dst, nil
}

// KeyOf returns the ID in the trailer that ends sealed.
func KeyOf(sealed []byte) api.KeyID {
	return api.KeyID(binary.LittleEndian.Uint32(sealed[len(sealed)-idBytes:]))
}
