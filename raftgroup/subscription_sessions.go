package raftgroup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

// openRetry is how long a subscription waits at first for its SessionOpen to be applied
// before it proposes it again, under the same nonce: a second copy that makes
// it opens a session that nobody knows, and is closed again.
const openRetry = 2 * time.Second

// attach hangs a subscription on this replica. Runs in the step.
func (g *Group) attach(sub *Subscription) {
	if g.retired {
		g.host.requeue(sub)
		return
	}
	if cause := sub.checkLife(g.key); cause != nil {
		// Its session, and what it has delivered, are those of another history. What it
		// has in its window is reported when it ends: it does not hang here, and may be ending.
		sub.dismiss(fmt.Errorf("group %s: %w", g.key, cause), 0)
		return
	}
	if !sub.setGroup(g) {
		return
	}
	sub.incarnation = g.key.Incarnation
	if g.bySession == nil { // a detached replica needs neither
		g.bySession, g.byNonce = make(map[uint64]*Subscription), make(map[[16]byte]*Subscription)
	}
	g.subs = append(g.subs, sub)
	g.statusDirty = true
	if g.failure != nil {
		sub.report(fmt.Errorf("group %s: %w", g.key, g.failure))
	} else if g.diskFull {
		sub.report(fmt.Errorf("group %s: %w", g.key, wal.ErrDiskFull))
	}
	if sub.nonce != ([16]byte{}) {
		g.byNonce[sub.nonce] = sub
	}
	if g.state != nil { // else when it is here: see fetchAwaitedSnapshot
		g.resumeSubscription(sub)
	}
	sub.notify()
}

// resumeSubscription has a subscription go on, with the session that it brings, from the
// state of a replica on which it hangs.
func (g *Group) resumeSubscription(sub *Subscription) {
	if g.state.Deleted {
		g.dismiss(sub, ErrDeleted)
		g.maybeStartDelivery(sub)
		return
	}
	if s := sub.prop.Session; s != 0 {
		// It came from a replica that was removed; the session is the group's. The
		// log from which this replica starts may have shown it its opening.
		g.bySession[s] = sub
		g.closing = slices.DeleteFunc(g.closing, func(c closingSession) bool { return c.session == s })
		if sub.finished {
			g.closeSession(s)
		}
		g.reconcile(sub)
	}
	g.maybeStartDelivery(sub)
	if g.rn != nil && g.failure == nil {
		if sub.abandonedSession != 0 {
			g.closeSession(sub.abandonedSession)
		}
		g.openSession(sub)
	}
}

// openSession asks the group for a session, again and again until it has one. One that was given up has to
// be closed before: a batch of it that is still on its way would else be committed behind newer ones.
func (g *Group) openSession(sub *Subscription) {
	if g.rn == nil || g.failure != nil || g.isClosing(sub.abandonedSession) || sub.prop.Session != 0 || sub.finished || g.state.Deleted || !sub.opening.isDue(g.now, openRetry) {
		return
	}
	if sub.refused && len(g.state.Sessions.Live) >= int(g.state.Options.MaxSessions) {
		return // to ask again would only fill the log
	}
	if sub.nonce == ([16]byte{}) {
		if err := g.host.random(sub.nonce[:]); err != nil {
			sub.report(fmt.Errorf("group %s: open session: %w", g.key, err))
			return
		}
		g.byNonce[sub.nonce] = sub
	}
	if s := g.state.Sessions.Opened(g.host.cfg.Node, sub.nonce); s != nil {
		// The entry that opened it was skipped here, by a snapshot that has the
		// session: asking again would open nothing.
		g.sessionOpened(sub, s.ID)
		return
	}
	err := g.proposeRecord(grouplog.KindSessionOpen, &grouppb.SessionOpen{Nonce: sub.nonce[:], Node: g.host.cfg.Node[:], Incarnation: g.host.cfg.incarnation()})
	if err == nil {
		sub.opening.tried(g.now)
	} else if !errors.Is(err, raft.ErrProposalDropped) {
		g.noteError(err)
	}
}

// onSessionOpen matches an applied SessionOpen with who asked for it.
func (g *Group) onSessionOpen(o *grouplog.Outcome) {
	for _, ended := range o.Ended {
		g.onSessionEnd(ended)
	}
	if o.Node != g.host.cfg.Node || o.Repeated || g.state.Deleted {
		return
	}
	sub, known := g.byNonce[o.Nonce]
	if sub == nil {
		delete(g.byNonce, o.Nonce)
		if known && o.OK {
			g.closeSession(o.Session)
		}
		// Else known from a replica that this one replaces, or of the process before this one; or a
		// late copy, which closeOrphanSessions ends.
		return
	}
	if !o.OK {
		delete(g.byNonce, o.Nonce)
		sub.nonce = [16]byte{}
		sub.report(fmt.Errorf("group %s: %w", g.key, ErrTooManySessions))
		sub.refused, sub.opening = true, retry{at: g.now, tries: 1} // and ask again later
		return
	}
	g.sessionOpened(sub, o.Session)
}

// sessionOpened gives a subscription the session that it has asked for.
func (g *Group) sessionOpened(sub *Subscription, session uint64) {
	delete(g.byNonce, sub.nonce)
	sub.nonce, sub.opening, sub.refused = [16]byte{}, retry{}, false
	sub.prop.Opened(session, g.now)
	sub.session.Store(session)
	g.bySession[session] = sub
	if sub.finished {
		g.closeSession(session)
	}
	if !g.state.BaseSet {
		sub.wantBase()
	}
	g.maybeStartDelivery(sub)
}

// maybeStartDelivery lets a subscription's delivery begin once the group has a
// base: before that there is nothing to hand out, and the provider that brings
// the base must have returned before anything is.
func (g *Group) maybeStartDelivery(sub *Subscription) {
	if !sub.started && g.state != nil && g.state.BaseSet {
		sub.started = true
		close(sub.begin)
	}
}

// onOwnBatch settles, or goes back, by what became of an own batch.
func (g *Group) onOwnBatch(sub *Subscription, o *grouplog.Outcome) {
	switch o.Verdict {
	case grouplog.VerdictCounts:
		sub.prop.Counted(&o.Batch, o.From, g.now, sub.settle)
		g.checkDrained(sub)
	case grouplog.VerdictGap:
		sub.prop.Dropped(o.Batch.Attempt)
	case grouplog.VerdictUnknown:
		g.onSessionEnd(o.Session)
	}
}

// onSessionEnd reacts to the end of a session that may be one of ours.
func (g *Group) onSessionEnd(session uint64) {
	g.closing = slices.DeleteFunc(g.closing, func(c closingSession) bool { return c.session == session })
	sub := g.bySession[session]
	if sub == nil {
		return
	}
	delete(g.bySession, session)
	last, _, known := g.state.Sessions.Last(session)
	lost := sub.prop.InFlight()
	sub.prop.Ended(last, known, g.now, sub.settle)
	sub.session.Store(0)
	sub.opening = retry{}
	if !sub.finished {
		g.log.Warn("session ended by the group", "session", session, "in_flight", lost)
		sub.report(fmt.Errorf("group %s: session %d: %w", g.key, session, ErrSessionEnded))
		g.openSession(sub)
	}
	g.checkDrained(sub)
}

// reconcile settles by the session table what a subscription has proposed: this replica
// has not seen the entries that did.
func (g *Group) reconcile(sub *Subscription) {
	session := sub.prop.Session
	switch last, live, known := g.state.Sessions.Last(session); {
	case live:
		sub.prop.Reconcile(last, g.now, sub.settle)
		g.checkDrained(sub)
	case known || session <= g.state.Index: // else the entry that opens it is still to come
		g.onSessionEnd(session)
	}
}

// reconcileAll follows a jump of the apply cursor to a snapshot.
func (g *Group) reconcileAll() {
	for _, sub := range g.subs {
		if sub.prop.Session != 0 {
			g.reconcile(sub)
		}
	}
	// SessionOpens of ours may stand in what was skipped.
	for _, s := range g.state.Sessions.Sorted() {
		if s.Node == g.host.cfg.Node && g.bySession[s.ID] == nil {
			g.onSessionOpen(&grouplog.Outcome{Kind: grouplog.KindSessionOpen, Session: s.ID, Nonce: s.Nonce, Node: s.Node, OK: true})
		}
	}
	for _, sub := range g.subs {
		g.maybeStartDelivery(sub)
	}
}

// proposeAgain has all proposed once more of which nothing was heard: it may be lost.
func (g *Group) proposeAgain() {
	g.leader.refusedAt = time.Time{}
	for _, sub := range g.subs {
		sub.prop.Resend()
		sub.basing, sub.opening = retry{}, retry{}
	}
	for i := range g.closing {
		g.closing[i].retry = retry{}
	}
	g.forgetAbandonedOpens() // which nobody repeats
}

// forgetAbandonedOpens forgets the SessionOpens of subscriptions that have gone. If one is committed after all,
// closeOrphanSessions ends its session.
func (g *Group) forgetAbandonedOpens() {
	maps.DeleteFunc(g.byNonce, func(_ [16]byte, sub *Subscription) bool { return sub == nil })
}

// expireProposals gives up what is past its deadline, whether the replica can propose or not.
func (g *Group) expireProposals() {
	for _, sub := range g.subs {
		sub.prop.Expire(g.now, sub.settle)
	}
}

// tickSessions drives everything of sessions that waits for time to pass.
func (g *Group) tickSessions() {
	// What a leader has taken is not lost, and copies would make the queue longer.
	queued := g.isLeader() && (g.state.Index < g.lastIndex || !g.hasRoomToLead())
	for _, sub := range g.subs {
		if !queued || !sub.prop.Sending() {
			sub.prop.Tick(g.now)
		}
		g.openSession(sub)
		if sub.baseReady && !g.state.BaseSet && sub.prop.Session != 0 && sub.basing.isDue(g.now.Add(-grouplog.TransferTime(len(sub.base))), openRetry) {
			sub.basing.tried(g.now)
			if err := g.proposeRecord(grouplog.KindBase, &grouppb.Base{Session: sub.prop.Session, Data: sub.base}); err != nil {
				sub.basing.dropped()
				g.noteError(err)
			}
		}
		if g.state.BaseSet {
			sub.base, sub.baseReady = nil, false
		}
	}
	g.closeOrphanSessions()
	g.retryClosing()
}

// closingSession is a session of this node that nobody uses any more.
type closingSession struct {
	session uint64
	retry
}

// closeSession has a session closed in the log, now or when that is possible.
func (g *Group) closeSession(session uint64) {
	if !g.isClosing(session) {
		g.closing = append(g.closing, closingSession{session: session})
	}
}

func (g *Group) isClosing(session uint64) bool {
	return slices.ContainsFunc(g.closing, func(c closingSession) bool { return c.session == session })
}

// retryClosing proposes again to close sessions, until the log has it.
func (g *Group) retryClosing() {
	g.closing = slices.DeleteFunc(g.closing, func(c closingSession) bool {
		_, live, _ := g.state.Sessions.Last(c.session)
		return !live && c.session <= g.state.Index // else this replica has not seen it open yet
	})
	for i := range g.closing {
		c := &g.closing[i]
		if g.lead == raft.None || !c.isDue(g.now, openRetry) || c.session > g.state.Index {
			continue
		}
		c.tried(g.now)
		if err := g.proposeRecord(grouplog.KindSessionClose, &grouppb.SessionClose{Session: c.session}); err != nil {
			c.dropped()
			g.log.Debug("session not closed, will try again", "session", c.session, "error", err)
		}
	}
}

// checkDrained lets a subscription whose propose channel was closed finish:
// all it sent is settled, so its last commit is at or before the apply cursor.
func (g *Group) checkDrained(sub *Subscription) {
	if !sub.draining() || sub.finished || sub.prop.Unsettled() > 0 || g.keepsAsMaker(sub) {
		return
	}
	sub.finished = true
	if s := sub.prop.Session; s != 0 {
		g.closeSession(s)
	}
	// What it owes may lie ahead of this replica, if an earlier one has settled it.
	owed := sub.owed.Load()
	switch {
	case g.failure != nil:
		owed = max(owed, g.applied.Load()) // nothing more comes here
	case g.state != nil:
		owed = max(owed, g.state.Index)
	}
	sub.drained(owed)
}

// settleStopped serves subscriptions of a replica that does not run. One that
// stopped will not settle anything any more: what is not known to be committed
// is reported, and a subscription that leaves is let go.
func (g *Group) settleStopped() {
	for _, sub := range g.subs {
		sub.takeInbox(g.now)
		if g.failure != nil {
			g.abandonWindow(sub)
		}
		sub.prop.Expire(g.now, sub.settle)
		g.checkDrained(sub)
	}
}

// abandonWindow reports all that a subscription of a replica that has stopped has in its
// window. If there was anything, its session is of no use any more: the numbers
// go on behind what was given up, and to the log that would be a gap for good.
// The replica may be mended, or another one come, and then the session is closed.
func (g *Group) abandonWindow(sub *Subscription) {
	if sub.prop.Unsettled() == 0 {
		return
	}
	sub.prop.Abandon(sub.settle)
	if s := sub.prop.Session; s != 0 {
		delete(g.bySession, s)
		sub.prop.Opened(0, g.now)
		sub.session.Store(0)
		sub.abandonedSession = s
	}
}

// retire is the last step of a replica that is removed: its subscriptions wait
// for another one.
func (g *Group) retire() {
	g.retired = true
	g.failure = fmt.Errorf("group %s: %w", g.key, ErrUnknownGroup)
	m := &g.mailbox
	m.mu.Lock()
	m.closed = true
	g.countMail(-m.bytes)
	late := m.events
	m.events = nil
	m.mu.Unlock()
	for _, sub := range g.subs {
		g.host.requeue(sub)
	}
	g.subs = nil
	for _, e := range late { // subscriptions on their way, and who waits for an answer
		if e.call != nil {
			g.contain(e.call)
		}
	}
	g.refuseWaiting()
}

// detach takes a subscription that is done off this replica. One that ends with the host leaves
// its session: whoever restarts the node has to know that its program will subscribe again.
func (g *Group) detach(sub *Subscription) {
	g.statusDirty = true
	g.subs = slices.DeleteFunc(g.subs, func(s *Subscription) bool { return s == sub })
	delete(g.byNonce, sub.nonce)
	delete(g.bySession, sub.prop.Session)
	switch {
	case g.host.ctx.Err() != nil:
	case sub.prop.Session != 0:
		g.closeSession(sub.prop.Session)
	case sub.nonce != [16]byte{}:
		g.byNonce[sub.nonce] = nil // the session is to be closed as soon as it opens
	}
}

// dismiss ends a subscription because of what became of its structure.
func (g *Group) dismiss(sub *Subscription, cause error) {
	sub.takeInbox(g.now)
	last, _, known := g.state.Sessions.Last(sub.prop.Session)
	sub.prop.Ended(last, known, g.now, sub.settle)
	sub.prop.Abandon(sub.settle)
	sub.finished = true
	sub.lastCommit.Store(g.state.Commits)
	sub.dismiss(fmt.Errorf("group %s: %w", g.key, cause), g.state.Index)
}

// evict ends all subscriptions here because of what became of the structure, and at once:
// what they have not delivered yet is lost for them.
func (g *Group) evict(cause error) {
	for _, sub := range g.subs {
		if sub.dismissed() {
			continue
		}
		sub.takeInbox(g.now)
		sub.prop.Abandon(sub.settle)
		sub.finished = true
		sub.dismiss(fmt.Errorf("group %s: %w", g.key, cause), 0)
	}
}
