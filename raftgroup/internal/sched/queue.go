package sched

import (
	"slices"
	"sync"
	"sync/atomic"
)

// maxOvertakes is how many groups are taken in a row while deferred ones wait. A commit takes about
// eight steps on three nodes, so new work is slowed only while work in flight piles up.
const maxOvertakes = 8

// Queue holds the groups that have work. Deferred groups go after the others, but do not starve.
// A group is put once and deferred once at most, so their number bounds the queue.
type Queue[T comparable] struct {
	crowd   int
	crowded atomic.Bool

	mu        sync.Mutex
	wake      *sync.Cond
	groups    fifo[T]
	deferred  fifo[T]
	overtakes int  // groups taken since the last deferred one
	first     []T  // who goes before the others
	tookFirst bool // the last that was taken is of those
	closed    bool

	last  T    // the group that was taken last
	mixed bool // the one before was another
}

// NewQueue returns an empty queue, which is crowded when crowd groups wait.
func NewQueue[T comparable](crowd int) *Queue[T] {
	q := &Queue[T]{crowd: max(crowd, 1)}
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
	q.groups.push(g)
	q.updateCrowdedLocked()
}

// Defer adds a group behind those that Put adds, now or later.
func (q *Queue[T]) Defer(g T) {
	q.mu.Lock()
	defer q.wake.Signal()
	defer q.mu.Unlock()
	q.deferred.push(g)
	q.updateCrowdedLocked()
}

// IsCrowded reports whether many groups wait, or any deferred one.
func (q *Queue[T]) IsCrowded() bool { return q.crowded.Load() }

func (q *Queue[T]) updateCrowdedLocked() {
	if crowded := q.groups.len() >= q.crowd || q.deferred.len() > 0; crowded != q.crowded.Load() {
		q.crowded.Store(crowded)
	}
}

// Take takes the next group, and reports whether Defer added it. Without one it waits, or returns the zero T.
// It returns the zero T when the queue is closed.
func (q *Queue[T]) Take(wait bool) (g T, deferred bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.isEmpty() && wait && !q.closed {
		q.wake.Wait()
	}
	if q.isEmpty() || q.closed {
		return g, false
	}
	if len(q.first) > 0 && (!q.tookFirst || q.groups.len()+q.deferred.len() == 0) { // every other one at most
		g = q.first[0]
		q.first, q.tookFirst = slices.Delete(q.first, 0, 1), true
		return g, false
	}
	if deferred = q.deferred.len() > 0 && (q.groups.len() == 0 || q.overtakes >= maxOvertakes); deferred {
		g, q.overtakes = q.deferred.pop(), 0
	} else {
		g, q.overtakes = q.groups.pop(), min(q.overtakes+1, maxOvertakes)
	}
	q.tookFirst, q.last, q.mixed = false, g, g != q.last
	q.updateCrowdedLocked()
	return g, deferred
}

func (q *Queue[T]) isEmpty() bool { return q.groups.len()+q.deferred.len()+len(q.first) == 0 }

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

// fifo is a first-in, first-out list that reuses its memory.
type fifo[T any] struct {
	items []T
	head  int // the items before it were popped
}

func (f *fifo[T]) len() int { return len(f.items) - f.head }

func (f *fifo[T]) push(item T) {
	if len(f.items) == cap(f.items) && f.head > len(f.items)/2 {
		n := copy(f.items, f.items[f.head:])
		clear(f.items[n:])
		f.items, f.head = f.items[:n], 0
	}
	f.items = append(f.items, item)
}

func (f *fifo[T]) pop() (item T) {
	item, f.items[f.head] = f.items[f.head], item
	if f.head++; f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
	return item
}
