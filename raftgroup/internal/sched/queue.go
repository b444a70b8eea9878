package sched

import (
	"slices"
	"sync"
)

// Queue is the line of groups that have work. A group stands in it once
// at most, so it is bounded by their number.
type Queue[T comparable] struct {
	mu        sync.Mutex
	wake      *sync.Cond
	groups    []T
	head      int  // of groups: those before it were taken
	first     []T  // who goes before the others
	tookFirst bool // the last that was taken is of those
	closed    bool

	last  T    // the group that was taken last
	mixed bool // the one before was another
}

// NewQueue returns an empty queue.
func NewQueue[T comparable]() *Queue[T] {
	q := &Queue[T]{}
	q.wake = sync.NewCond(&q.mu)
	return q
}

// Put adds a group at the end, or before all that are not first.
func (q *Queue[T]) Put(g T, first bool) {
	q.mu.Lock()
	defer q.wake.Signal()
	defer q.mu.Unlock()
	if first {
		q.first = append(q.first, g)
		return
	}
	if len(q.groups) == cap(q.groups) && q.head > len(q.groups)/2 {
		n := copy(q.groups, q.groups[q.head:])
		clear(q.groups[n:])
		q.groups, q.head = q.groups[:n], 0
	}
	q.groups = append(q.groups, g)
}

// Take takes the first; without one it waits, or returns the zero T. It returns the zero T
// when the queue is closed.
func (q *Queue[T]) Take(wait bool) (none T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.isEmpty() && wait && !q.closed {
		q.wake.Wait()
	}
	if q.isEmpty() || q.closed {
		return none
	}
	if len(q.first) > 0 && (!q.tookFirst || q.head == len(q.groups)) { // every other one at most
		g := q.first[0]
		q.first, q.tookFirst = slices.Delete(q.first, 0, 1), true
		return g
	}
	q.tookFirst = false
	g := q.groups[q.head]
	q.groups[q.head] = none
	q.last, q.mixed = g, g != q.last
	if q.head++; q.head == len(q.groups) {
		q.groups, q.head = q.groups[:0], 0
	}
	return g
}

func (q *Queue[T]) isEmpty() bool { return q.head == len(q.groups) && len(q.first) == 0 }

// Close wakes all callers of Take, and hands out nothing more.
func (q *Queue[T]) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.wake.Broadcast()
}

// IsMixed reports whether several groups are taking turns.
func (q *Queue[T]) IsMixed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mixed
}
