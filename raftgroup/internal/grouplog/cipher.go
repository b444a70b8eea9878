package grouplog

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// flagSealed, in the third byte of a batch, says that its payloads are encrypted as one, and followed by
// crypt.TrailerBytes. The header and the lengths stay readable, so that any replica can decide what counts.
const flagSealed = 2

// basePurpose tells the base from other messages under the same key.
const basePurpose = "base"

// Cipher encrypts and decrypts for one subscriber. A nil Cipher is that of a subscriber without a keyring.
// Only SealBatch and a Cursor change it, and they must not overlap.
type Cipher struct {
	batches crypt.Batches
	relay   bool
}

// NewCipher returns nil for a subscriber that has no keyring and is no relay. See api.SubscriptionConfig.
func NewCipher(ring *api.Keyring, relay bool) *Cipher {
	if ring == nil && !relay {
		return nil
	}
	return &Cipher{batches: crypt.Batches{Ring: ring}, relay: relay}
}

// decrypts is false if a state's data is passed on as it is.
func (c *Cipher) decrypts(at *State) (bool, error) {
	switch {
	case c == nil && at.Encryption != nil:
		return false, at.Encryption.Active().Verify(nil)
	case c != nil && at.IsPlain():
		return false, &api.KeyError{Err: api.ErrNotEncrypted}
	}
	return c != nil && !c.relay && at.Encryption != nil, nil
}

func (b *Batch) identity() crypt.Batch {
	return crypt.Batch{Session: b.Session, First: b.First, Lengths: b.lengths}
}

// SealBatch returns an encrypted copy of a batch entry.
func (c *Cipher) SealBatch(k crypt.Key, data []byte, b *Batch, random crypt.Random) ([]byte, error) {
	if c.relay {
		return adoptSealed(k, data, b)
	}
	sealed := append(make([]byte, 0, len(data)+crypt.TrailerBytes), data[:len(data)-len(b.Body)]...)
	sealed[2] |= flagSealed
	return c.batches.Seal(sealed, k, b.identity(), random, b.Body)
}

// SealRelayed encrypts a change for a relay, which must propose it as the first one of a session.
func (c *Cipher) SealRelayed(k crypt.Key, session uint64, change []byte, random crypt.Random) ([]byte, error) {
	b := crypt.Batch{Session: session, First: 1, Lengths: binary.LittleEndian.AppendUint32(nil, uint32(len(change)))}
	return c.batches.Seal(nil, k, b, random, change)
}

// adoptSealed turns a batch whose only payload comes from SealRelayed into a sealed batch.
func adoptSealed(k crypt.Key, data []byte, b *Batch) ([]byte, error) {
	if b.voids == b.Count {
		return data, nil
	}
	if b.First != 1 || b.Count != 1 || len(b.Body) < crypt.TrailerBytes || crypt.KeyOf(b.Body) != k.ID {
		return nil, fmt.Errorf("%w: a relay proposes one change under the active key", ErrMalformedEntry)
	}
	data = slices.Clone(data)
	data[2] |= flagSealed
	binary.LittleEndian.PutUint32(data[batchHeaderSize:], uint32(len(b.Body)-crypt.TrailerBytes))
	return data, nil
}

// SealBase encrypts a structure's base.
func (c *Cipher) SealBase(k crypt.Key, base []byte, random crypt.Random) ([]byte, error) {
	return k.Seal(c.batches.Ring, basePurpose, random, base)
}

// OpenSnapshot returns the plaintext of the snapshot of a state, with its size.
func (c *Cipher) OpenSnapshot(at *State, stored io.Reader, size int64) (io.Reader, int64, error) {
	switch decrypts, err := c.decrypts(at); {
	case c != nil && at.Encryption == nil && size > 0:
		return nil, 0, &api.KeyError{Err: api.ErrNotEncrypted}
	case !decrypts:
		return stored, size, err
	}
	plain, err := at.Encryption.Active().NewReader(stored, c.batches.Ring, at.Index)
	return plain, crypt.PlainSize(size), err
}

// plainBuffers hold the plaintext of a batch until its payloads are copied.
var plainBuffers = sync.Pool{New: func() any { return new([]byte) }}

// applyEncrypted is Apply for a subscriber or a structure with keys. It decrypts first, so that the cursor
// never passes an entry that it cannot read.
func (c *Cursor) applyEncrypted(e *raftpb.Entry) (Delivery, error) {
	buf := plainBuffers.Get().(*[]byte)
	defer plainBuffers.Put(buf)
	plain, err := c.Cipher.openEntry(c.State, e, buf)
	if err != nil {
		return Delivery{}, fmt.Errorf("group %s: entry %d: %w", c.State.Group, e.GetIndex(), err)
	}
	return c.apply(e, plain)
}

// openEntry returns the plaintext of the base or batch that follows a state, or nil if there is none.
func (c *Cipher) openEntry(at *State, e *raftpb.Entry, buf *[]byte) ([]byte, error) {
	decrypts, err := c.decrypts(at)
	if err != nil || e.GetType() != raftpb.EntryNormal {
		return nil, err
	}
	switch kind, _, _ := EntryKind(e.GetData()); { // State.Apply reports a malformed entry
	case kind == KindBase && at.Encryption == nil:
		return nil, &api.KeyError{Err: api.ErrNotEncrypted}
	case !decrypts:
	case kind == KindBatch:
		key := at.Encryption.Active().Key
		b, err := DecodeBatch(e.GetData())
		if err == nil && isForged(&b, key.ID) {
			err = &api.KeyError{Key: key.ID, Err: api.ErrTampered}
		}
		if err != nil || b.sealed == nil || !at.fitsKey(&b) {
			return nil, err
		}
		*buf, err = c.batches.Open((*buf)[:0], key, b.identity(), b.sealed)
		return *buf, err
	case kind == KindBase && !at.BaseSet:
		var base grouppb.Base
		if err := DecodeRecord(e.GetData(), &base); err != nil {
			return nil, err
		}
		return at.Encryption.Active().Open(c.batches.Ring, basePurpose, base.Data)
	}
	return nil, nil
}

// isForged reports whether no subscriber could have proposed a batch. Only an earlier key is a normal reason not to fit.
func isForged(b *Batch, active api.KeyID) bool {
	if b.sealed == nil {
		return b.voids != b.Count
	}
	key := crypt.KeyOf(b.sealed)
	return key == 0 || key > active
}
