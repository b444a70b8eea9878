package raftgroup

import (
	"slices"
	"sync"
	"testing"
)

// The catalog's group does not wait for thousands of others, nor do they for ever if it always has work.
func TestWhoGoesFirst(t *testing.T) {
	t.Parallel()
	var q readyQueue
	q.wake = sync.NewCond(&q.mu)
	catalog := &Group{localID: 9}
	catalog.first.Store(true)
	q.put(&Group{localID: 1})
	q.put(&Group{localID: 2})
	q.put(catalog)
	var order []uint64
	for range 6 {
		g := q.take(false)
		if order = append(order, g.localID); g == catalog {
			q.put(g)
		}
	}
	if want := []uint64{9, 1, 9, 2, 9, 9}; !slices.Equal(order, want) {
		t.Errorf("stepped in the order %v, want %v", order, want)
	}
}
