//go:build system

package load

import (
	"errors"
	"testing"
	"testing/synctest"
)

// TestFollowerThatAppliesNothing: its proposer has all back, and there is no gap in what anybody is handed.
func TestFollowerThatAppliesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Rate = 1000 // so that virtual time passes
		o := run(t, p, func(node int, payload []byte) [][]byte {
			if node == 2 {
				return nil
			}
			return [][]byte{payload}
		})
		if o.Ops == 0 || o.Broken < o.Ops || !errors.Is(o.FirstError, errBehind) {
			t.Errorf("%d operations, %d broken: %v", o.Ops, o.Broken, o.FirstError)
		}
	})
}

// TestSkippedBySnapshot: what a subscriber gets as a part of a snapshot is told of.
func TestSkippedBySnapshot(t *testing.T) {
	t.Parallel()
	l := New(testPlan())
	ahead, behind := l.Consumer(0, 0), l.Consumer(2, 0)
	ahead.last[1].Store(10)
	behind.last[1].Store(3)
	if err := behind.Restore(ahead.Snapshot()); err != nil {
		t.Fatal(err)
	}
	if o := l.Outcome(); o.Skipped != 7 || o.Errors() != 0 {
		t.Errorf("%+v", o)
	}
}
