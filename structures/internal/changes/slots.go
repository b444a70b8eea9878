package changes

import "sync"

// slot holds an event until the watchers of its time have passed it. The feed keeps only the slot.
type slot[E any] struct {
	number  uint64
	event   E
	readers int
}

// slots frees each event once it has been read, where the feed would keep it until Backlog more have come.
type slots[E any] struct {
	mu      sync.Mutex
	readers int
	next    uint64     // the number of the next slot
	held    []*slot[E] // the newest ones, without a gap
}

// add returns nil if there is no reader.
func (s *slots[E]) add(event E) *slot[E] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers == 0 {
		return nil
	}
	if len(s.held) > Backlog { // the feed has dropped it
		s.held[0], s.held = nil, s.held[1:]
	}
	added := &slot[E]{s.next, event, s.readers}
	s.next, s.held = s.next+1, append(s.held, added)
	return added
}

// reader is a watcher's place in the slots.
type reader[E any] struct {
	slots *slots[E]
	next  uint64
}

func (s *slots[E]) open() *reader[E] {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers++
	return &reader[E]{s, s.next}
}

// take returns a slot's event, and releases that slot and all before it. The event of a slot from before
// open may be gone.
func (r *reader[E]) take(from *slot[E]) E {
	r.slots.mu.Lock()
	defer r.slots.mu.Unlock()
	event := from.event
	r.releaseLocked(from.number + 1)
	return event
}

func (r *reader[E]) close() {
	r.slots.mu.Lock()
	defer r.slots.mu.Unlock()
	r.slots.readers--
	r.releaseLocked(r.slots.next)
}

func (r *reader[E]) releaseLocked(end uint64) {
	s := r.slots
	first := s.next - uint64(len(s.held))
	for r.next = max(r.next, first); r.next < end; r.next++ {
		s.held[r.next-first].readers--
	}
	for ; len(s.held) > 0 && s.held[0].readers == 0; s.held = s.held[1:] {
		s.held[0].event, s.held[0] = *new(E), nil
	}
}
