package grouplog

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// The first subscriber decides whether a structure is encrypted: the first key counts only before any session.
// From then on a session opens only for a subscriber that has checked its key. Changes, the base and snapshots
// all need a session, so no plaintext is ever proposed, not even by the loser of a race.
//
// At each index one key is active, for batches and for a snapshot alike. A rotation makes a snapshot due. Each
// replica then drops its older data and records that. When all have, the state forgets the old keys.

// Encryption lists the keys of a structure. It is replaced, never changed.
type Encryption struct {
	Keys     []KeyUse     // oldest first; never empty
	Kind     string       // of a ready-made structure, or empty
	released []id.Replica // those that need only the last one
}

// KeyUse is a key with the index from which it was active.
type KeyUse struct {
	crypt.Key
	Since uint64
}

// Active returns the key for everything new.
func (e *Encryption) Active() KeyUse { return e.Keys[len(e.Keys)-1] }

// Awaits reports whether old keys remain that a replica has not released. e may be nil.
func (e *Encryption) Awaits(r id.Replica) bool {
	return e != nil && len(e.Keys) > 1 && !slices.Contains(e.released, r)
}

// IsRotatedAfter reports whether data from an index has an old key that the state still lists. e may be nil.
func (e *Encryption) IsRotatedAfter(index uint64) bool {
	return e != nil && len(e.Keys) > 1 && index < e.Active().Since
}

// Verify returns a *api.KeyError unless a keyring has all keys for reading on from an index.
func (e *Encryption) Verify(ring *api.Keyring, from uint64) error {
	for _, k := range slices.Backward(e.Keys) {
		if err := k.Verify(ring); err != nil || k.Since <= from {
			return err
		}
	}
	return nil
}

// IsPlain reports whether the structure is not encrypted and never will be.
func (s *State) IsPlain() bool {
	return s.Encryption == nil && (s.BaseSet || s.Sessions.size() > 0 || len(s.Sessions.tombstones()) > 0)
}

// KeyStatus returns nil unless the structure is encrypted.
func (s *State) KeyStatus() *api.KeyStatus {
	e := s.Encryption
	if e == nil {
		return nil
	}
	st := &api.KeyStatus{Active: e.Active().ID}
	for _, k := range e.Keys[:len(e.Keys)-1] {
		st.Old = append(st.Old, k.ID)
	}
	for r, node := range s.Members {
		if e.Awaits(r) {
			st.Waiting = append(st.Waiting, node.String())
		}
	}
	slices.Sort(st.Waiting)
	return st
}

// applyKey encrypts a new structure, or rotates to a greater key. The base has the first key.
func (s *State) applyKey(m *grouppb.UseKey, o *Outcome) error {
	k, err := crypt.DecodeKey(m.Key)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedEntry, err)
	}
	switch e, use := s.Encryption, []KeyUse{{k, o.Index}}; {
	case s.Level < Level2 || s.Deleted || s.IsPlain():
	case e == nil:
		s.Encryption, o.OK = &Encryption{Keys: use, Kind: m.Kind}, true
	case s.BaseSet && k.ID > e.Active().ID && k.Salt == e.Active().Salt:
		s.Encryption, o.OK = &Encryption{Keys: slices.Concat(e.Keys, use), Kind: e.Kind}, true
	}
	return nil
}

func (s *State) applyRelease(m *grouppb.ReleaseKeys, o *Outcome) {
	if e, r := s.Encryption, id.Replica(m.Replica); e.Awaits(r) && e.Active().ID == api.KeyID(m.Key) {
		s.Encryption, o.OK = &Encryption{Keys: e.Keys, Kind: e.Kind, released: append(slices.Clone(e.released), r)}, true
	}
}

// forgetOldKeys does so once all members have released them. A joining replica may have an old snapshot.
func (s *State) forgetOldKeys() {
	e := s.Encryption
	if e == nil || len(e.released) == 0 || len(s.Intents) > 0 {
		return
	}
	for r := range s.Members {
		if e.Awaits(r) {
			return
		}
	}
	s.Encryption = &Encryption{Keys: []KeyUse{e.Active()}, Kind: e.Kind}
}

// IsRotationPending reports whether the newest snapshot, or else the base, still has an old key.
func (s *State) IsRotationPending() bool {
	return s.Encryption.IsRotatedAfter(s.Announced.Ref.Index)
}

// fitsKey reports whether a batch is encrypted as the state requires. One of only voids has nothing to hide.
func (s *State) fitsKey(b *Batch) bool {
	if s.Encryption == nil {
		return b.sealed == nil
	}
	return s.BaseSet && (b.sealed == nil && b.voids == b.Count || b.sealed != nil && crypt.KeyOf(b.sealed) == s.Encryption.Active().ID)
}

// forked returns the keys for a group with other replicas.
func (e *Encryption) forked() *Encryption {
	if e == nil {
		return nil
	}
	return &Encryption{Keys: e.Keys, Kind: e.Kind}
}

func (e *Encryption) encode() *grouppb.Encryption {
	if e == nil {
		return nil
	}
	m := &grouppb.Encryption{Kind: e.Kind}
	for _, k := range e.Keys {
		m.Keys = append(m.Keys, &grouppb.UseKey{Key: k.Encode(), Since: k.Since})
	}
	for _, r := range e.released {
		m.Released = append(m.Released, uint64(r))
	}
	return m
}

func decodeEncryption(m *grouppb.Encryption) (*Encryption, error) {
	if m == nil {
		return nil, nil
	}
	if len(m.Keys) == 0 {
		return nil, fmt.Errorf("%w: encryption without a key", ErrMalformedEntry)
	}
	e := &Encryption{Kind: m.Kind}
	for _, use := range m.Keys {
		k, err := crypt.DecodeKey(use.Key)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrMalformedEntry, err)
		}
		e.Keys = append(e.Keys, KeyUse{k, use.Since})
	}
	for _, r := range m.Released {
		e.released = append(e.released, id.Replica(r))
	}
	return e, nil
}
