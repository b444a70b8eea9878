package subscription

import "time"

// How proposals follow the subscription from one replica to the next, and how they end.

// attach notes which group has taken the subscription on; not after its end.
func (ps *Proposals) attach(g Source) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if !ps.gone {
		ps.group.Store(&g)
	}
	return !ps.gone
}

func (ps *Proposals) detach() bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.gone {
		return false
	}
	ps.group.Store(nil)
	ps.unsettled = ps.windowDelaysEnd()
	ps.drainWithoutGroupLocked()
	ps.delivery.notify()
	return true
}

// ExpireWithoutGroup gives up overdue and abandoned proposals while there is no replica. While it holds mu, no group takes it on.
func (ps *Proposals) ExpireWithoutGroup(now time.Time) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.gone || ps.source() != nil || len(ps.inbox)+ps.prop.Unsettled() == 0 {
		return
	}
	ps.addToWindow(ps.inbox, now)
	ps.inbox = ps.inbox[:0]
	ps.prop.Expire(now, ps.settle) // settle takes mu only for a replica's cause
	if ps.hasAbandoned {
		ps.hasAbandoned = false
		ps.prop.Withdraw(isAbandoned, ps.settle)
	}
	ps.unsettled = ps.windowDelaysEnd()
	ps.drainWithoutGroupLocked()
}

// seal notes that the user closed the propose channel.
func (ps *Proposals) seal() {
	ps.mu.Lock()
	ps.sealed.Store(true)
	g := ps.source()
	if g == nil {
		ps.drainWithoutGroupLocked()
		ps.delivery.notify()
	}
	ps.mu.Unlock()
	if g != nil {
		g.Wake()
	}
}

// drainWithoutGroupLocked has a subscription without a group that was unsubscribed, and
// whose proposals are all settled, drain: what is owed to it is known. What is
// not settled is settled by the next group that it gets.
func (ps *Proposals) drainWithoutGroupLocked() {
	if ps.sealed.Load() && len(ps.inbox) == 0 && !ps.unsettled && ps.cause.Load() == nil {
		ps.delivery.endAt(ps.owed.Load())
	}
}

// shut refuses further proposals because the host shuts down, and reports whether that is news.
func (ps *Proposals) shut() bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if isClosed(ps.stop) {
		return false
	}
	if close(ps.stop); ps.cause.Load() == nil {
		close(ps.proposalsEnded)
	}
	return true
}

// dismiss refuses further proposals for a cause, and reports whether that is the first.
func (ps *Proposals) dismiss(cause error) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	first := ps.cause.CompareAndSwap(nil, &cause)
	if first && !isClosed(ps.stop) {
		close(ps.proposalsEnded)
	}
	return first
}

// leave keeps any group from taking the subscription on, and returns the one that has it, or nil. An attach
// may still be on its way: it must not touch the window from here on.
func (ps *Proposals) leave() Source {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.gone = true
	return ps.source()
}

// IsGone reports whether no group may take the subscription on any more.
func (ps *Proposals) IsGone() bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.gone
}

// rejectRest reports what nobody will propose any more.
func (ps *Proposals) rejectRest() {
	ps.mu.Lock()
	left := ps.inbox
	ps.inbox = nil
	ps.mu.Unlock()
	ps.prop.Abandon(ps.settle)
	for _, p := range left {
		ps.noteSettled(p)
		ps.reportUncommitted(p, neverCommitted(ps.why()))
	}
}
