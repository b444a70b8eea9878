package queue

import (
	"slices"
	"sync"
)

// maxSkipped bounds the items that one take passes over.
const maxSkipped = 256

// skipped lists the items that a handle could not decode. They keep their place for other handles, without
// blocking this one.
type skipped struct {
	mu  sync.Mutex
	ids []uint64
}

// add forgets taken items only when the list is full. Another handle that cannot decode them may have them
// in flight, and the two would otherwise pass them back and forth.
func (s *skipped) add(m *machine, id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ids) == maxSkipped {
		s.ids = s.readyLocked(m)
	}
	if len(s.ids) < maxSkipped && !slices.Contains(s.ids, id) {
		s.ids = append(s.ids, id)
	}
}

// ready returns the listed items that a take could get.
func (s *skipped) ready(m *machine) []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.readyLocked(m)
}

func (s *skipped) readyLocked(m *machine) (ids []uint64) {
	for _, id := range s.ids {
		if m.ready.Has(item{id: id}) {
			ids = append(ids, id)
		}
	}
	return ids
}
