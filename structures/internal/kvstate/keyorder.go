package kvstate

import (
	"slices"
	"sort"
	"strings"
	"sync"
)

// orderFrom is the number of events from which on a revision has a keyOrder. Watchers scan smaller ones.
const orderFrom = 64

// keyOrder lets a watcher find its events in a large revision without looking at the others. The first watcher
// that needs it builds it, outside the replica's lock. It is not replicated, and is safe for concurrent use.
type keyOrder struct {
	building  sync.Once
	positions []uint32 // in the revision, sorted by key
}

// within returns the positions of the revision's events in a span. The caller must not change them.
func (o *keyOrder) within(revision []Event, span Span) []uint32 {
	o.building.Do(func() {
		o.positions = make([]uint32, len(revision))
		for i := range o.positions {
			o.positions[i] = uint32(i)
		}
		slices.SortFunc(o.positions, func(a, b uint32) int { return strings.Compare(revision[a].Key, revision[b].Key) })
	})
	found := o.positions
	found = found[sort.Search(len(found), func(i int) bool { return revision[found[i]].Key >= span.Start }):]
	return found[:sort.Search(len(found), func(i int) bool { return !span.Contains(revision[found[i]].Key) })]
}

// SplitRevision takes whole revisions, and returns those after the first. candidates has the first one's events in
// the span, in their order, and may have others: fewer than orderFrom, or a few for each one in the span.
func SplitRevision(events []Event, span Span) (candidates, rest []Event) {
	revision := events[0].Revision
	if len(events) < orderFrom || events[orderFrom-1].Revision != revision {
		n := 1
		for n < len(events) && events[n].Revision == revision {
			n++
		}
		return events[:n], events[n:]
	}
	rest = From(events, revision+1)
	events = events[:len(events)-len(rest)]
	if span == (Span{}) {
		return events, rest
	}
	positions := events[orderFrom-1].order.within(events, span)
	if scanIsCheaper := len(positions) > len(events)/8; scanIsCheaper {
		return events, rest
	}
	for _, i := range slices.Sorted(slices.Values(positions)) {
		candidates = append(candidates, events[i])
	}
	return candidates, rest
}
