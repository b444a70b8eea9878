package raftgroup

import (
	"slices"
	"sync"
)

// readyQueue is the line of groups that have work. A group stands in it once
// at most, so it is bounded by their number.
type readyQueue struct {
	mu        sync.Mutex
	wake      *sync.Cond
	groups    []*Group
	head      int      // of groups: those before it were taken
	first     []*Group // who goes before the others: see Group.first
	tookFirst bool     // the last that was taken is of those
	closed    bool
}

// put adds a group at the end, or before all that are not first.
func (q *readyQueue) put(g *Group) {
	q.mu.Lock()
	defer q.wake.Signal()
	defer q.mu.Unlock()
	if g.first.Load() {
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

// take takes the first; without one it waits, or returns nil. It returns nil
// when the queue is closed.
func (q *readyQueue) take(wait bool) *Group {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.isEmpty() && wait && !q.closed {
		q.wake.Wait()
	}
	if q.isEmpty() || q.closed {
		return nil
	}
	if len(q.first) > 0 && (!q.tookFirst || q.head == len(q.groups)) { // every other one at most
		g := q.first[0]
		q.first, q.tookFirst = slices.Delete(q.first, 0, 1), true
		return g
	}
	q.tookFirst = false
	g := q.groups[q.head]
	q.groups[q.head] = nil
	if q.head++; q.head == len(q.groups) {
		q.groups, q.head = q.groups[:0], 0
	}
	return g
}

func (q *readyQueue) isEmpty() bool { return q.head == len(q.groups) && len(q.first) == 0 }

func (q *readyQueue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.wake.Broadcast()
}

// startTicking has a group tick.
func (h *Host) startTicking(g *Group) {
	h.tickMu.Lock()
	defer h.tickMu.Unlock()
	if g.tickIndex < 0 {
		g.tickIndex = len(h.ticking)
		h.ticking, h.tickingChanged = append(h.ticking, g), true
		h.tickingCount.Store(int32(len(h.ticking)))
	}
}

// stopTicking ends the ticks of a group that falls quiet, or goes.
func (h *Host) stopTicking(g *Group) {
	h.tickMu.Lock()
	defer h.tickMu.Unlock()
	if g.tickIndex < 0 {
		return
	}
	last := len(h.ticking) - 1
	moved := h.ticking[last]
	h.ticking[g.tickIndex], moved.tickIndex = moved, g.tickIndex
	h.ticking[last] = nil
	h.ticking, h.tickingChanged = h.ticking[:last], true
	h.tickingCount.Store(int32(last))
	g.tickIndex = -1
}
