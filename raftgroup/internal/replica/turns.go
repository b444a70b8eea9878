package replica

// While more groups have work than the workers can step, a node finishes the commits in flight before it
// starts new ones. Acknowledgements and heartbeats then do not wait behind proposals, and proposals collect
// into larger batches. So a group whose subscriptions have proposed waits for its turn, and its other
// steps leave their inboxes alone until then.

// Wake schedules a step that takes the subscriptions' inboxes.
func (s source) Wake() {
	if !s.g.deferIfCrowded() {
		s.g.schedule()
	}
}

// WakeNow has the next step take the inboxes, so that it never sends an abandoned proposal again.
func (s source) WakeNow() {
	s.g.mailbox.grantTurn()
	s.g.schedule()
}

// deferIfCrowded reports whether the group must wait for its turn, and then has it wait. The catalog never does.
func (g *Replica) deferIfCrowded() bool {
	if !g.host.ready.IsCrowded() || g.first.Load() {
		return false
	}
	if g.mailbox.awaitTurn() {
		g.host.ready.Defer(g)
	}
	return true
}

// awaitTurn begins the wait, and reports whether the group was not waiting yet.
func (m *mailbox) awaitTurn() (joins bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	joins, m.deferred = !m.deferred, true
	return joins
}

// grantTurn makes the next step a turn. The group keeps its place in line.
func (m *mailbox) grantTurn() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hasTurn = true
}

// beginTurn ends the wait, and reports whether the caller must step the group. Otherwise it is closed, or another step follows.
func (m *mailbox) beginTurn() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.deferred, m.hasTurn, m.due = false, true, true
	return m.claimLocked()
}
