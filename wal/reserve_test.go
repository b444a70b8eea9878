package wal

import (
	"errors"
	"testing"
)

// These tests have a node's log at a sixteenth of its size.
const (
	testSegment = 4 << 20
	testReserve = 3 * testSegment
)

func newBallastRig(t *testing.T) *rig {
	return newRig(t, func(o *Options) {
		o.SegmentSize, o.ReserveBytes, o.BallastBytes, o.HotBytes = testSegment, testReserve, testSegment/2, 64*testSegment
	})
}

// appendCommitted returns the update that adds an entry of a size to a group's log.
func (r *rig) appendCommitted(group uint64, size int) Update {
	r.t.Helper()
	last, err := r.log.LastIndex(group)
	if err != nil {
		r.t.Fatal(err)
	}
	return Update{Group: group, Entries: entries(group, last+1, last+1, 1, size), HardState: hard(1, 1, last+1)}
}

func (r *rig) leaveFree(bytes int64) {
	r.log.reclaimer.keepBallast()
	r.fs.SetCapacity(r.fs.Used() + bytes)
	r.log.space.check()
}

// exhaust appends entries of a size from the reserve until one is refused, and returns that one.
func (r *rig) exhaust(group uint64, size int) Update {
	r.t.Helper()
	for {
		u := r.appendCommitted(group, size)
		u.UseReserve = true
		if err := r.try(u); errors.Is(err, ErrDiskFull) {
			return u
		} else if err != nil {
			r.t.Fatal(err)
		}
	}
}

// To free the oldest segment, the log must write the removal, and what another group has in that segment.
func TestRemovalFreesADiskThatEntriesHaveExhausted(t *testing.T) {
	t.Parallel()
	for size, othersBytes := range map[int]int{50 << 10: 200 << 10, 2 << 10: 8 << 10} {
		r := newBallastRig(t)
		other, large := r.group(), r.group()
		r.must(r.appendCommitted(other, othersBytes))
		r.log.space.check()
		r.leaveFree(testSegment / 2)
		r.exhaust(large, size)
		r.must(Update{Group: large, Remove: true})
		if r.reclaimAll(); r.fs.Used() > testSegment/2 {
			t.Errorf("after entries of %d bytes, %d bytes stay in use", size, r.fs.Used())
		}
		r.check(other, 1, 1, 1, othersBytes)
	}
}

func TestRemovalIsNotRefusedWithTheEntriesInItsBatch(t *testing.T) {
	t.Parallel()
	r := newBallastRig(t)
	removed, lagging := r.group(), r.group()
	r.must(r.appendCommitted(removed, 10))
	r.leaveFree(0)
	refused := r.exhaust(lagging, 300<<10)
	var entriesErr, removalErr error
	r.log.Submit([]Update{refused}, func(err error) { entriesErr = err })
	r.log.Submit([]Update{{Group: removed, Remove: true}}, func(err error) { removalErr = err })
	if n, _ := r.log.Flush(); n != 2 || removalErr != nil || !errors.Is(entriesErr, ErrDiskFull) {
		t.Errorf("%d updates were answered, the removal with %v, and the entries with %v", n, removalErr, entriesErr)
	}
}

func TestRefusedEntriesTakeNoSpace(t *testing.T) {
	t.Parallel()
	r := newBallastRig(t)
	g := r.group()
	r.must(r.appendCommitted(g, 3<<20))
	r.leaveFree(testReserve - 1)
	before := r.fs.Used()
	if err := r.try(r.appendCommitted(g, 3<<20)); !errors.Is(err, ErrDiskFull) || r.fs.Used() != before {
		t.Errorf("%d bytes were taken: %v", r.fs.Used()-before, err)
	}
}

// In small segments, the space behind each last batch would add up to more than the cleaning frees.
func TestCleaningAFullDiskEndsWithMoreSpace(t *testing.T) {
	t.Parallel()
	r := newBallastRig(t)
	kept, removed := r.group(), r.group()
	for i := range 200 {
		if r.must(r.appendCommitted(kept, 130<<10)); i%5 == 0 {
			r.must(r.appendCommitted(removed, 130<<10))
		}
	}
	r.leaveFree(testReserve - 1)
	before := r.fs.Used()
	r.must(Update{Group: removed, Remove: true})
	if r.reclaimAll(); r.fs.Used() >= before {
		t.Errorf("the cleaning has taken %d bytes", r.fs.Used()-before)
	}
	r.check(kept, 1, 200, 1, 130<<10)
}
