package sched

import (
	"slices"
	"testing"
)

// The catalog's group does not wait for thousands of others, nor do they for ever if it always has work.
func TestWhoGoesFirst(t *testing.T) {
	t.Parallel()
	const catalog = 9
	q := NewQueue[uint64]()
	q.Put(1, false)
	q.Put(2, false)
	q.Put(catalog, true)
	var order []uint64
	for range 6 {
		g := q.Take(false)
		if order = append(order, g); g == catalog {
			q.Put(g, true)
		}
	}
	if want := []uint64{9, 1, 9, 2, 9, 9}; !slices.Equal(order, want) {
		t.Errorf("stepped in the order %v, want %v", order, want)
	}
}
