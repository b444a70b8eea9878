package divergence

import (
	"bytes"
	"slices"
)

// Committed is the newest digest in a log, which a copy that replays the log must reach. It is never changed.
type Committed struct {
	Index uint64 // of its round
	Sums  []Sum  // those with the most votes; several after a tie
}

// Accepts reports whether a copy with that digest has the state that the copies had at the time.
func (c *Committed) Accepts(sum Sum) bool { return slices.Contains(c.Sums, sum) }

// Ledger follows a log from its snapshot on, and finds the newest digest. It is no part of the applied state: a round
// before the snapshot is never replayed, and the votes of a later round follow the snapshot. The zero value has seen none.
type Ledger struct {
	newest  *Committed // nil if there is none, or it is void
	index   uint64     // of the newest round with a digest, also a void one
	commits uint64     // at that round
	voided  uint64     // the rounds up to this index are void
}

// Newest returns nil if the log has no digest, or the newest one is void.
func (l *Ledger) Newest() *Committed { return l.newest }

// Covers returns the index and the number of commits of the newest round with a digest, even if that is void.
func (l *Ledger) Covers() (index, commits uint64) { return l.index, l.commits }

// Count follows a vote that the tally has counted, and reports whether Newest has changed.
func (l *Ledger) Count(v Vote, t *Tally) (changed bool) {
	isNewer := v.Commits > 0 && v.Index > max(l.index, l.voided)
	if !isNewer && (l.newest == nil || v.Index != l.index) {
		return false
	}
	sums := t.leaders(v.Index)
	if len(sums) == 0 || !isNewer && slices.Equal(sums, l.newest.Sums) {
		return false
	}
	if isNewer {
		l.index, l.commits = v.Index, v.Commits
	}
	l.newest = &Committed{Index: v.Index, Sums: sums}
	return true
}

// Void follows a record that voids the rounds up to an index, and reports whether Newest has changed.
func (l *Ledger) Void(through uint64) (changed bool) {
	l.voided = max(l.voided, through)
	if changed = l.newest != nil && l.newest.Index <= through; changed {
		l.newest = nil
	}
	return changed
}

// leaders returns the sums of a round that no other one has more support than, sorted.
func (t *Tally) leaders(index uint64) (sums []Sum) {
	most := 0
	for sum, n := range t.round(index).support {
		if n > most {
			sums, most = nil, n
		}
		if n == most {
			sums = append(sums, sum)
		}
	}
	slices.SortFunc(sums, func(a, b Sum) int { return bytes.Compare(a[:], b[:]) })
	return sums
}
