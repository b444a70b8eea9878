package wal

import (
	"cmp"
	"slices"
)

// Faults are the lasting faults of a log that still takes writes.
type Faults struct {
	// Cold is why the cold store does not open, or takes no more writes.
	Cold error
	// LostEntries counts the entries that this process has found lost, and that were neither compacted
	// nor repaired since. LostGroups counts their groups.
	LostEntries uint64
	LostGroups  int
}

// Faults returns the current faults. It does no I/O.
func (l *Log) Faults() Faults {
	var f Faults
	if failure := cmp.Or(l.cold.failed.Load(), l.cold.refused.Load()); failure != nil {
		f.Cold = failure.error
	}
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	for number, spans := range l.index.lost {
		g, before := l.index.groups[number], f.LostEntries
		if g == nil {
			continue
		}
		for _, s := range spans {
			if first := max(s.first, g.mark.Index+1); first <= s.last {
				f.LostEntries += s.last - first + 1
			}
		}
		if f.LostEntries > before {
			f.LostGroups++
		}
	}
	return f
}

// span is a range of entries of one group, inclusive.
type span struct{ first, last uint64 }

// maxLostSpans bounds the spans of one group. Beyond it, the last span also covers intact entries.
const maxLostSpans = 64

// noteLostLocked records lost entries.
func (x *index) noteLostLocked(group uint64, lost span) {
	spans := without(x.lost[group], lost)
	if n := len(spans) - 1; n >= 0 && spans[n].last < lost.first && (spans[n].last+1 == lost.first || n+1 >= maxLostSpans) {
		spans[n].last = lost.last
	} else {
		spans = append(spans, lost)
	}
	x.lost[group] = spans
}

// noteColdLost records that everything in the cold store is lost.
func (x *index) noteColdLost() {
	ranges := x.liveColdRanges()
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, c := range ranges {
		x.noteLostLocked(c.Group, span{c.First, c.Last})
	}
}

// noteRepaired records that entries can be read again.
func (x *index) noteRepaired(group uint64, repaired span) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.lost[group] = without(x.lost[group], repaired); len(x.lost[group]) == 0 {
		delete(x.lost, group)
	}
}

// without returns what remains of spans outside cut.
func without(spans []span, cut span) (rest []span) {
	for _, s := range spans {
		rest = append(rest, span{s.first, min(s.last, cut.first-1)}, span{max(s.first, cut.last+1), s.last})
	}
	return slices.DeleteFunc(rest, func(s span) bool { return s.first > s.last })
}
