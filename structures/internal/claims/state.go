package claims

import (
	"cmp"
	"strings"

	"github.com/google/btree"

	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// Claim is an element of the list. The zero Claim stands for none.
type Claim struct {
	Token  uint64 // the number of the command that added it
	ID     lease.ID
	Name   string // unique unless empty
	Value  []byte
	Key    string // empty except in a lock set
	Shared bool
}

func (c *Claim) digest() base.Digest {
	d := base.Hash(c.Name, c.Value, c.Token, c.ID.Session, c.ID.Serial)
	if c.Key != "" {
		var shared uint64
		if c.Shared {
			shared = 1
		}
		d += base.Hash(c.Key, nil, c.Token, shared)
	}
	return d
}

// size approximates the claim's bytes in a snapshot.
func (c *Claim) size() int64 { return int64(len(c.Name) + len(c.Value) + len(c.Key) + 24) }

// entry is a stored claim. The claim is immutable, so a snapshot can read it while Apply continues.
type entry struct {
	Claim
	granted bool // follows from the entries before it
}

// state is the replicated part of a machine. It has no maps by key, which would not shrink.
type state struct {
	revision uint64                // counts events
	queues   *btree.BTreeG[*entry] // by key, then token
	byID     *btree.BTreeG[*entry]
	names    map[string]bool
	sum      base.Digest
	bytes    int64
}

func newState() state {
	const degree = 16
	return state{
		queues: btree.NewG(degree, func(a, b *entry) bool {
			return cmp.Or(strings.Compare(a.Key, b.Key), cmp.Compare(a.Token, b.Token)) < 0
		}),
		byID:  btree.NewG(degree, func(a, b *entry) bool { return a.ID.Less(b.ID) }),
		names: make(map[string]bool),
	}
}

// store adds an entry, or replaces the one with its key and token.
func (s *state) store(e *entry) {
	if old, replaced := s.queues.ReplaceOrInsert(e); replaced {
		s.sum, s.bytes = s.sum-old.digest(), s.bytes-old.size()
	}
	s.byID.ReplaceOrInsert(e)
	if e.Name != "" {
		s.names[e.Name] = true
	}
	s.sum, s.bytes = s.sum+e.digest(), s.bytes+e.size()
}

// drop removes an entry, and calls grant for each that it has kept waiting.
func (s *state) drop(e *entry, grant func(lease.ID)) {
	s.queues.Delete(e)
	s.byID.Delete(e)
	delete(s.names, e.Name)
	s.sum, s.bytes = s.sum-e.digest(), s.bytes-e.size()
	s.queues.AscendGreaterOrEqual(e, func(next *entry) bool {
		if next.Key != e.Key || next.granted || !s.admits(next) {
			return false
		}
		next.granted = true
		grant(next.ID)
		return true
	})
}

// admits reports whether e is first in its key's queue, or it and all before it are shared.
func (s *state) admits(e *entry) bool {
	admitted := true
	s.queues.DescendLessOrEqual(e, func(before *entry) bool {
		if before.Key == e.Key && before != e {
			admitted = e.Shared && before.Shared && before.granted
		}
		return before == e
	})
	return admitted
}

func (s *state) find(id lease.ID) (*entry, bool) { return s.byID.Get(&entry{Claim: Claim{ID: id}}) }

func (s *state) isGranted(id lease.ID) bool {
	e, ok := s.find(id)
	return ok && e.granted
}

func (s *state) head() Claim {
	if e, ok := s.queues.Min(); ok {
		return e.Claim
	}
	return Claim{}
}

func (s *state) first(limit int) (claims []Claim) {
	s.queues.Ascend(func(e *entry) bool {
		claims = append(claims, e.Claim)
		return len(claims) < limit
	})
	return claims
}

// Queue summarizes the claims on one key.
type Queue struct {
	Head             Claim
	Granted, Waiting int
}

func (s *state) queue(key string) (q Queue) {
	s.queues.AscendGreaterOrEqual(&entry{Claim: Claim{Key: key}}, func(e *entry) bool {
		switch {
		case e.Key != key:
			return false
		case !e.granted:
			q.Waiting++
		case q.Granted == 0:
			q.Head, q.Granted = e.Claim, 1
		default:
			q.Granted++
		}
		return true
	})
	return q
}
