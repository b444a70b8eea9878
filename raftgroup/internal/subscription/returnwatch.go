package subscription

import (
	"runtime"
	"time"
)

// returnWatch wakes a replica that waits for the callers that a commit has released. It is guarded by Proposals.mu.
type returnWatch struct {
	active   bool
	timer    *time.Timer
	deadline time.Time
}

// WakeAfterCallers reports whether the replica may wait for callers that are about to return. The subscription then
// wakes it when they have, or when the first limit has passed. A manual subscription has no timers, so only ticks
// bound its wait.
func (p Port) WakeAfterCallers(limit time.Duration) bool {
	ps := &p.s.proposals
	if ps.progress == nil {
		return false
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.progress.returning.Load() == 0 {
		return false
	}
	if ps.returnWatch.active {
		return true
	}
	ps.returnWatch.active = true
	if !ps.manual && !ps.limitReturnWatchLocked(limit) {
		ps.endReturnWatchLocked()
	}
	return ps.returnWatch.active
}

// limitReturnWatchLocked starts the timer, and reports whether that can fire on time.
func (ps *Proposals) limitReturnWatchLocked(limit time.Duration) bool {
	if runtime.GOMAXPROCS(0) == 1 {
		return false // no timer fires while Apply computes
	}
	w := &ps.returnWatch
	if w.timer == nil {
		w.timer = time.AfterFunc(limit, ps.expireReturnWatch)
	} else {
		w.timer.Reset(limit)
	}
	w.deadline = time.Now().Add(limit) // on the timer's clock, and not before it is due
	return ps.env.Waker.Add(w.deadline)
}

func (ps *Proposals) expireReturnWatch() {
	ps.mu.Lock()
	wasActive := ps.endReturnWatchLocked()
	ps.mu.Unlock()
	if wasActive {
		ps.wakeSource()
	}
}

// endReturnWatchLocked reports whether the replica was waiting.
func (ps *Proposals) endReturnWatchLocked() (wasActive bool) {
	w := &ps.returnWatch
	if w.active && w.timer != nil {
		w.timer.Stop()
		ps.env.Waker.Remove(w.deadline)
	}
	wasActive, w.active = w.active, false
	return wasActive
}
