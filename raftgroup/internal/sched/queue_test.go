package sched

import (
	"slices"
	"testing"
)

// The catalog's group does not wait for thousands of others, nor do they for ever if it always has work.
func TestWhoGoesFirst(t *testing.T) {
	t.Parallel()
	const catalog = 9
	q := NewQueue[uint64](100)
	q.Put(1, false)
	q.Put(2, false)
	q.Put(catalog, true)
	var order []uint64
	for range 6 {
		g, _ := q.Take(false)
		if order = append(order, g); g == catalog {
			q.Put(g, true)
		}
	}
	if want := []uint64{9, 1, 9, 2, 9, 9}; !slices.Equal(order, want) {
		t.Errorf("stepped in the order %v, want %v", order, want)
	}
}

func TestDeferredGroupsGoLastAndDoNotStarve(t *testing.T) {
	t.Parallel()
	const busy = 1
	q := NewQueue[uint64](100)
	q.Defer(2)
	q.Defer(3)
	q.Put(busy, false)
	var order, want []uint64
	for _, g := range []uint64{2, 3} {
		want = append(append(want, slices.Repeat([]uint64{busy}, maxOvertakes)...), g)
	}
	for q.IsCrowded() {
		g, deferred := q.Take(false)
		if deferred == (g == busy) {
			t.Fatalf("group %d: deferred is %t", g, deferred)
		}
		if order = append(order, g); g == busy {
			q.Put(g, false)
		}
	}
	if !slices.Equal(order, want) {
		t.Errorf("stepped in the order %v, want %v", order, want)
	}
}
