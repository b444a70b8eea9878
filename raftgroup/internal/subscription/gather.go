package subscription

import (
	"sync/atomic"
	"time"
)

// maxGather bounds how long a change waits in the inbox for other callers, as when Apply is slow. It is about
// the time in which a full batch of small changes returns.
const maxGather = 4 * time.Millisecond

// gathering keeps concurrent callers of ProposeAndWait in one batch.
//
// A commit releases its callers one by one, and many propose again at once. If the step took each change
// as it came, the batch would break into small ones, each with its own syncs and messages and each queued
// behind the others. So the inbox waits until the released callers have returned.
type gathering struct {
	returning atomic.Int32 // callers whose change is committed and not hidden, and who are still inside ProposeAndWait

	// Guarded by Subscription.mu.
	waiting bool // the inbox is held back, and the timer runs
	overdue bool // the timer has fired
	timer   *time.Timer
}

// expect counts a caller that is about to return, once. That is from its commit on, or from its answer on if a
// read delay lies between them. It runs under applyWaiters.mu.
func (g *gathering) expect(r *reply) {
	if !r.counted {
		r.counted = true
		g.returning.Add(1)
	}
}

// Gathers reports whether the step should leave the inbox for later. The subscription then wakes the
// replica within maxGather.
func (p Port) Gathers() bool {
	s := p.s
	if s.machine == nil || s.machine.gathering.returning.Load() == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gatherLocked()
}

// gatherLocked reports whether the inbox is to wait, and starts the timer.
// A manual subscription has no timers, so it never waits.
func (s *Subscription) gatherLocked() bool {
	g := &s.machine.gathering
	if g.returning.Load() == 0 || len(s.inbox) == 0 || s.inbox[0].Waiter == nil {
		return false
	}
	if g.overdue || s.sealed || s.hasAbandoned || s.manual {
		return false
	}
	switch {
	case g.waiting:
	case g.timer == nil:
		g.timer = time.AfterFunc(maxGather, s.endGathering)
	default:
		g.timer.Reset(maxGather)
	}
	g.waiting = true
	return true
}

// endGathering is the timer's function.
func (s *Subscription) endGathering() {
	g := &s.machine.gathering
	s.mu.Lock()
	g.overdue = g.waiting
	s.mu.Unlock()
	s.wakeSource()
}

// resetLocked is called when the inbox is taken.
func (g *gathering) resetLocked() {
	if g.waiting {
		g.timer.Stop()
		g.waiting, g.overdue = false, false
	}
}

// callerReturns counts off a caller whose change is committed. The last one wakes the replica, which
// usually steps after that caller's next change has arrived too.
func (s *Subscription) callerReturns() {
	g := &s.machine.gathering
	if g.returning.Add(-1) > 0 {
		return
	}
	s.mu.Lock()
	waiting := g.waiting
	s.mu.Unlock()
	if waiting {
		s.wakeSource()
	}
}
