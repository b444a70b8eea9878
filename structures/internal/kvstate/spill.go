package kvstate

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxSpill bounds a spill in multiples of the history's limits. Events that one Trim drops count as one at most.
	maxSpill = 8
	// spillTime is how long a spill outlasts its last use.
	spillTime = 20 * time.Second
	// trimGrace is how long a spill keeps what a command has trimmed, whether or not it is used.
	trimGrace = 5 * time.Second
)

// Spill keeps the events that a large revision has pushed out of the history, and that revision itself, for
// the watchers of this copy. They might otherwise be gone before even a prompt watcher runs. A revision is
// large if it takes more than half of a limit. It also keeps what TrimThrough has dropped, so that a deletion and a
// compaction in quick succession end no watch. A spill is not replicated, and is safe for concurrent use.
type Spill struct {
	wanted atomic.Bool

	mu     sync.Mutex
	runs   []run // oldest first
	weight float64
	expiry *time.Timer
}

// run is what one Trim has dropped: whole revisions.
type run struct {
	first  uint64 // the ordinal of events[0], as counted by History.added
	events []Event
	weight float64
}

// Want notes that the copy has a watcher. Until then the spill keeps nothing.
func (s *Spill) Want() {
	if !s.wanted.Load() {
		s.wanted.Store(true)
	}
}

func (s *Spill) keep(r run) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs, s.weight = append(s.runs, r), s.weight+r.weight
	for s.weight > maxSpill {
		s.dropOldestLocked()
	}
	if s.expiry == nil {
		s.expiry = time.AfterFunc(spillTime, s.clear)
	}
	s.expiry.Reset(spillTime)
}

func (s *Spill) dropOldestLocked() {
	s.weight -= s.runs[0].weight
	s.runs[0], s.runs = run{}, s.runs[1:]
}

// dropBefore drops the runs that begin before an ordinal.
func (s *Spill) dropBefore(ordinal uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.runs) > 0 && s.runs[0].first < ordinal {
		s.dropOldestLocked()
	}
}

func (s *Spill) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs, s.weight = nil, 0
}

// find returns the last run that does not begin too late, if any.
func (s *Spill) find(tooLate func(run) bool) run {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(s.runs), func(i int) bool { return tooLate(s.runs[i]) })
	if i == 0 {
		return run{}
	}
	s.expiry.Reset(spillTime)
	return s.runs[i-1]
}

// Since returns some whole revisions from the given one on, or nothing if the spill lacks it.
func (s *Spill) Since(revision uint64) []Event {
	return From(s.find(func(r run) bool { return r.events[0].Revision > revision }).events, revision)
}

// From returns the events from a revision on.
func From(events []Event, revision uint64) []Event {
	return events[sort.Search(len(events), func(i int) bool { return events[i].Revision >= revision }):]
}

// Spilled returns some events from the nth before the oldest retained one on, or nothing if the spill lacks it.
func (h *History) Spilled(n uint64) []Event {
	trimmed := h.added - uint64(len(h.Events))
	if n > trimmed {
		return nil
	}
	ordinal := trimmed - n
	r := h.Spill.find(func(r run) bool { return r.first > ordinal })
	return r.events[min(ordinal-r.first, uint64(len(r.events))):]
}

// revisionSize measures the newest revision, to find the large ones.
type revisionSize struct {
	revision, events, bytes uint64
	lastLarge               uint64 // a revision
}

// measure must accompany the addition of each event.
func (h *History) measure(e *Event) {
	n := &h.newest
	if e.Revision != n.revision {
		n.revision, n.events, n.bytes = e.Revision, 0, 0
	}
	h.added, n.events, n.bytes = h.added+1, n.events+1, n.bytes+e.size()
	if n.events > h.MaxEvents/2 || n.bytes > h.MaxBytes/2 {
		n.lastLarge = e.Revision
	}
}

// spill is given the events that Trim has just dropped, and their size.
func (h *History) spill(dropped []Event, bytes uint64) {
	if len(dropped) > 0 && dropped[0].Revision <= h.newest.lastLarge && h.Spill.wanted.Load() {
		h.keepInSpill(dropped, bytes)
	}
}

// spillBriefly is spill for TrimThrough. After trimGrace the spill has neither these events nor any earlier ones.
func (h *History) spillBriefly(dropped []Event, bytes uint64) {
	if len(dropped) == 0 || !h.Spill.wanted.Load() {
		return
	}
	h.keepInSpill(slices.Clone(dropped), bytes) // a few events must not pin the whole array
	spill, end := h.Spill, h.added-uint64(len(h.Events))
	time.AfterFunc(trimGrace, func() { spill.dropBefore(end) })
}

func (h *History) keepInSpill(dropped []Event, bytes uint64) {
	share := max(float64(len(dropped))/float64(h.MaxEvents), float64(bytes+1)/float64(h.MaxBytes))
	h.Spill.keep(run{first: h.added - uint64(len(h.Events)+len(dropped)), events: slices.Clip(dropped), weight: min(share, 1)})
}
