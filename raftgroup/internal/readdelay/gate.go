package readdelay

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// marksPerDelay bounds a gate's memory and wake-ups. An entry is late by at most that part of the delay.
const marksPerDelay = 128

// Gate says which of a replica's applied entries user code may see. Only the replica's step calls Set, Hold
// and Advance. The other methods are safe for concurrent use.
type Gate struct {
	rule    atomic.Pointer[rule]
	applied atomic.Uint64
	visible atomic.Uint64 // entries after it are held

	mu    sync.Mutex
	marks []mark // ascending in both fields
}

// rule is the delay for the entries after an index.
type rule struct {
	delay time.Duration
	since uint64
}

// mark holds the entries from an index on.
type mark struct {
	from  uint64
	until time.Time
}

// NewGate returns a gate without a delay.
func NewGate() *Gate {
	g := new(Gate)
	g.rule.Store(new(rule))
	g.visible.Store(math.MaxUint64)
	return g
}

// Set makes delay apply to the entries after an index.
func (g *Gate) Set(delay time.Duration, index uint64) { g.rule.Store(&rule{delay, index}) }

// Delay returns the newest delay.
func (g *Gate) Delay() time.Duration { return g.rule.Load().delay }

// Hold delays the entries from an index on, which were known to be committed at now. It must precede their
// Advance. If it returns true, the caller must call Release until that returns zero.
func (g *Gate) Hold(from uint64, now time.Time) (first bool) {
	delay := g.Delay()
	if delay == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	until := now.Add(delay)
	switch n := len(g.marks); {
	case n == 0:
		g.visible.Store(from - 1)
	case !g.marks[n-1].until.Before(until):
		return false
	default:
		until = until.Add(delay / marksPerDelay) // the next entries can share this mark
	}
	g.marks = append(g.marks, mark{from, until})
	return len(g.marks) == 1
}

// Advance notes that the replica has applied the log up to an index.
func (g *Gate) Advance(applied uint64) { g.applied.Store(applied) }

// Release makes visible what is due, and returns the time until more is. Zero means that nothing is held.
func (g *Gate) Release(now time.Time) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.marks) > 0 && !now.Before(g.marks[0].until) {
		g.marks = g.marks[1:]
	}
	if len(g.marks) == 0 {
		g.marks = nil
		g.visible.Store(math.MaxUint64)
		return 0
	}
	g.visible.Store(g.marks[0].from - 1)
	return g.marks[0].until.Sub(now)
}

// Visible lowers an applied index to what is not held. A nil Gate holds nothing.
func (g *Gate) Visible(applied uint64) uint64 {
	if g == nil {
		return applied
	}
	return min(applied, g.visible.Load())
}

// Remaining returns how long a committed entry stays hidden. It does not depend on calls of Release.
func (g *Gate) Remaining(index uint64, now time.Time) (left time.Duration) {
	if index > g.applied.Load() {
		left = g.Delay()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range slices.Backward(g.marks) {
		if m.from <= index {
			return max(left, m.until.Sub(now))
		}
	}
	return left
}

// span returns a delay, and the first and last index at which it is known to be in force.
func (g *Gate) span() (delay time.Duration, first, last uint64) {
	last = g.applied.Load() // before the rule, which then covers every change up to it
	r := g.rule.Load()
	return r.delay, r.since, last
}
