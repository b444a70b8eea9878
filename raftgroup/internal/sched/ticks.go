package sched

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// TickSet holds the groups that receive ticks. Its order depends only on the calls made, so
// that a simulation replays. The zero value is empty.
type TickSet[T comparable] struct {
	mu      sync.Mutex
	members []T
	index   map[T]int // position in members
	changed bool      // since the last Members
	listed  []T       // what Members returned last
	size    atomic.Int32
}

// Add adds g, unless it is in the set.
func (s *TickSet[T]) Add(g T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, present := s.index[g]; !present {
		lazymap.Put(&s.index, g, len(s.members))
		s.members, s.changed = append(s.members, g), true
		s.size.Add(1)
	}
}

// Remove removes g, if it is in the set.
func (s *TickSet[T]) Remove(g T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, present := s.index[g]
	if !present {
		return
	}
	last := len(s.members) - 1
	s.members[i], s.index[s.members[last]] = s.members[last], i
	s.members, s.changed = slices.Delete(s.members, last, last+1), true
	delete(s.index, g)
	s.size.Add(-1)
}

// Len returns the size of the set without taking its lock.
func (s *TickSet[T]) Len() int { return int(s.size.Load()) }

// Members lists the set. The slice is valid until the next call.
func (s *TickSet[T]) Members() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed { // while garbage is collected, to copy a pointer costs as much as its tick
		clear(s.listed)
		s.listed, s.changed = append(s.listed[:0], s.members...), false
	}
	return s.listed
}
