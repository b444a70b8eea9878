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
	mu    sync.Mutex
	items []item // without their values
}

// add reports whether the item is now listed. It forgets taken items only when the list is full. Another
// handle that cannot decode them may have them in flight, and the two would otherwise pass them back and forth.
func (s *skipped) add(m *machine, it item) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	full := len(s.items) == maxSkipped
	s.items = slices.DeleteFunc(s.items, func(old item) bool { return old.id == it.id || full && !m.ready.Has(old) })
	if len(s.items) == maxSkipped {
		return false
	}
	s.items = append(s.items, item{id: it.id, schedule: it.schedule})
	return true
}

// ready returns the IDs of the listed items that a take could get.
func (s *skipped) ready(m *machine) (ids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, it := range s.items {
		if m.ready.Has(it) {
			ids = append(ids, it.id)
		}
	}
	return ids
}
