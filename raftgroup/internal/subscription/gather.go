package subscription

import "time"

// maxGather bounds how long a change waits in the inbox for other callers, as when Apply is slow. It is about
// the time in which a full batch of small changes returns.
const maxGather = 4 * time.Millisecond

// gathering keeps concurrent callers of ProposeAndWait in one batch.
//
// A commit releases its callers one by one, and many propose again at once. If the step took each change
// as it came, the batch would break into small ones, each with its own syncs and messages and each queued
// behind the others. So the inbox waits until the released callers have returned, which
// applyWaiters.returning counts. It is guarded by Proposals.mu.
type gathering struct {
	waiting bool // the inbox is held back, and the timer runs
	overdue bool // the timer has fired
	timer   *time.Timer
}

// expectLocked counts a caller that is about to return, once. That is from its commit on, or from its answer on if a
// read delay lies between them.
func (w *applyWaiters) expectLocked(r *reply) {
	if !r.counted {
		r.counted = true
		w.returning.Add(1)
	}
}

// Gathers reports whether the step should leave the inbox for later. The subscription then wakes the
// replica within maxGather.
func (p Port) Gathers() bool { return p.s.proposals.gathers() }

func (ps *Proposals) gathers() bool {
	if ps.progress == nil || ps.progress.returning.Load() == 0 {
		return false
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.gatherLocked()
}

// gatherLocked reports whether the inbox is to wait, and starts the timer.
// A manual subscription has no timers, so it never waits.
func (ps *Proposals) gatherLocked() bool {
	g := &ps.gathering
	if len(ps.inbox) == 0 || ps.inbox[0].Waiter == nil || ps.progress.returning.Load() == 0 {
		return false
	}
	if g.overdue || ps.sealed.Load() || ps.hasAbandoned || ps.manual {
		return false
	}
	switch {
	case g.waiting:
	case g.timer == nil:
		g.timer = time.AfterFunc(maxGather, ps.endGathering)
	default:
		g.timer.Reset(maxGather)
	}
	g.waiting = true
	return true
}

// endGathering is the timer's function.
func (ps *Proposals) endGathering() {
	g := &ps.gathering
	ps.mu.Lock()
	g.overdue = g.waiting
	ps.mu.Unlock()
	ps.wakeSource()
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
func (ps *Proposals) callerReturns() {
	if ps.progress.returning.Add(-1) > 0 {
		return
	}
	ps.mu.Lock()
	waiting := ps.gathering.waiting
	ps.mu.Unlock()
	if waiting {
		ps.wakeSource()
	}
}
