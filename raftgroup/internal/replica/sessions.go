package replica

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// openRetry is how long a subscription waits at first for its SessionOpen to be applied
// before it proposes it again, under the same nonce: a second copy that makes
// it opens a session that nobody knows, and is closed again.
const openRetry = 2 * time.Second

// sessions holds the subscriptions that are attached to a replica.
type sessions struct {
	subs      []*Session // in the order in which they came: a replay must not depend on map order
	bySession map[uint64]*Session
	byNonce   map[[16]byte]*Session // of the SessionOpens under way; nil: who asked has gone
}

// of returns the session of a subscription, or nil if it is not attached.
func (ss *sessions) of(sub *subscription.Subscription) *Session {
	for _, s := range ss.subs {
		if s.Subscription == sub {
			return s
		}
	}
	return nil
}

// isIdle reports whether no subscription waits for anything from its group.
func (ss *sessions) isIdle(st *grouplog.State) bool {
	return !slices.ContainsFunc(ss.subs, func(s *Session) bool { return !s.isIdle(st) })
}

// notify has all subscriptions look for news.
func (ss *sessions) notify() {
	for _, sub := range ss.subs {
		sub.Notify()
	}
}

// attach hangs a subscription on this replica. Runs in the step.
func (ss *sessions) attach(g *Replica, sub *Session) {
	if g.retired {
		sub.requeue(g.host.registry)
		return
	}
	if cause := sub.checkLife(g.key); cause != nil {
		// Its session, and what it has delivered, are those of another history. What it
		// has in its window is reported when it ends: it does not hang here, and may be ending.
		sub.Dismiss(fmt.Errorf("group %s: %w", g.key, cause), 0)
		return
	}
	if !sub.port.SetGroup(g.Source()) {
		return
	}
	sub.replica, sub.incarnation = g, g.key.Incarnation
	if attached := sub.Config().Attached; attached != nil {
		attached(g.key)
	}
	if ss.bySession == nil { // a detached replica needs neither
		ss.bySession, ss.byNonce = make(map[uint64]*Session), make(map[[16]byte]*Session)
	}
	ss.subs = append(ss.subs, sub)
	sub.port.NoteQuorum(g.noQuorum)
	sub.port.LeaderChanged()
	sub.port.SetGate(g.cursor.gate())
	if sub.Level() > grouplog.LevelBase {
		timingOf(g)
	}
	g.statusDirty = true
	if err := g.health.WriteError(); err != nil {
		sub.Report(fmt.Errorf("group %s: %w", g.key, err))
	}
	if sub.nonce != ([16]byte{}) {
		ss.byNonce[sub.nonce] = sub
	}
	if g.state != nil { // else when it is here: see fetchAwaitedSnapshot
		ss.resumeSubscription(g, sub)
	}
	sub.Notify()
}

// resumeSubscription has a subscription go on, with the session that it brings, from the
// state of a replica on which it hangs.
func (ss *sessions) resumeSubscription(g *Replica, sub *Session) {
	if g.state.Deleted {
		ss.dismiss(g, sub, api.ErrDeleted)
		sub.maybeStartDelivery(g.state)
		return
	}
	ss.checkKeys(g, sub)
	sub.expectDigest(g)
	if s := sub.prop.Session; s != 0 {
		// It came from a replica that was removed; the session is the group's. The
		// log from which this replica starts may have shown it its opening.
		ss.bySession[s] = sub
		g.ending.forget(s)
		if sub.finished {
			g.ending.close(s)
		}
		ss.reconcile(g, sub)
	}
	sub.maybeStartDelivery(g.state)
	if g.isRunning() {
		if sub.abandonedSession != 0 {
			g.ending.close(sub.abandonedSession)
		}
		ss.openSession(g, sub)
	}
}

// openSession asks the group for a session, again and again until it has one. One that was given up has to
// be closed before: a batch of it that is still on its way would else be committed behind newer ones.
func (ss *sessions) openSession(g *Replica, sub *Session) {
	if !g.isRunning() || g.ending.isClosing(sub.abandonedSession) || sub.prop.Session != 0 || sub.finished || g.state.Deleted || !sub.opening.IsDue(g.now, openRetry) {
		return
	}
	if g.state.Level < sub.Level() || sub.NeedsEpoch() && !sub.level.granted || awaitsGenesisOptions(g) || !ss.checkKeys(g, sub) {
		return // see requestLevel
	}
	if hasEarlierOwners(g) || g.state.Index < g.rn.startCommit {
		if sub.outlivesNode() && hasEarlierOwners(g) { // the command can turn to another node
			ss.evictOne(g, sub, api.ErrBusy)
		}
		return
	}
	if sub.refused && len(g.state.Sessions.Live) >= int(g.state.Options.MaxSessions) {
		return // to ask again would only fill the log
	}
	if sub.nonce == ([16]byte{}) {
		if err := g.host.ReadRandom(sub.nonce[:]); err != nil {
			sub.Report(fmt.Errorf("group %s: open session: %w", g.key, err))
			return
		}
		if sub.IsProxy() {
			grouplog.MarkProxy(&sub.nonce)
		} else if sub.Config().EarlyExpiry {
			grouplog.MarkEarlyExpiry(&sub.nonce)
		}
		ss.byNonce[sub.nonce], sub.firstAsked = sub, g.host.BootClock.Now()
	}
	if s := g.state.Sessions.Opened(g.host.Node, sub.nonce); s != nil {
		// The entry that opened it was skipped here, by a snapshot that has the
		// session: asking again would open nothing.
		ss.sessionOpened(g, sub, s.ID)
		return
	}
	err := g.proposeRecord(grouplog.KindSessionOpen, &grouppb.SessionOpen{
		Nonce: sub.nonce[:], Node: g.host.Node[:], Incarnation: g.host.CurrentIncarnation(), Ttl: int64(sub.Config().SessionTTL), Keyed: sub.keys != nil,
	})
	if err == nil {
		sub.opening.Tried(g.now)
	} else if !errors.Is(err, raft.ErrProposalDropped) {
		g.noteError(err)
	}
}

// onSessionOpen matches an applied SessionOpen with who asked for it.
func (ss *sessions) onSessionOpen(g *Replica, o *grouplog.Outcome) {
	for _, ended := range o.Ended {
		ss.onSessionEnd(g, ended)
	}
	if o.Node != g.host.Node || o.Repeated || g.state.Deleted {
		return
	}
	sub, known := ss.byNonce[o.Nonce]
	if sub == nil {
		delete(ss.byNonce, o.Nonce)
		if known && o.OK {
			g.ending.close(o.Session)
		}
		// Else known from a replica that this one replaces, or of the process before this one; or a
		// late copy, which closeOrphanSessions ends.
		return
	}
	if !o.OK {
		delete(ss.byNonce, o.Nonce)
		if sub.nonce = [16]byte{}; !ss.checkKeys(g, sub) {
			return
		}
		sub.Report(fmt.Errorf("group %s: %w", g.key, api.ErrTooManySessions))
		sub.refused, sub.opening = true, retry.Backoff{}
		sub.opening.Tried(g.now) // and ask again later
		return
	}
	ss.sessionOpened(g, sub, o.Session)
}

// sessionOpened gives a subscription the session that it has asked for.
func (ss *sessions) sessionOpened(g *Replica, sub *Session, session uint64) {
	delete(ss.byNonce, sub.nonce)
	sub.nonce, sub.opening, sub.refused = [16]byte{}, retry.Backoff{}, false
	sub.prop.Opened(session, g.now)
	sub.port.SessionReplaced()
	if ttl := sub.Config().SessionTTL; ttl > 0 && sub.Level() > grouplog.LevelBase {
		sub.port.HoldOff(g.now.Add(g.succession.holdOff(ttl, &g.genesis, g.state, g.now)))
	}
	sub.port.OpenSession(g.host.Leases, g.key, session, sub.firstAsked)
	ss.bySession[session] = sub
	sub.expectDigest(g)
	if err := sub.port.CheckSession(session, g.state.BaseSet); err != nil {
		ss.evictOne(g, sub, err)
		return
	}
	if sub.finished {
		sub.port.Closing()
		g.ending.close(session)
	}
	if !g.state.BaseSet {
		sub.WantBase()
	}
	sub.maybeStartDelivery(g.state)
}

// maybeStartDelivery lets a subscription's delivery begin once the group has a
// base: before that there is nothing to hand out, and the provider that brings
// the base must have returned before anything is.
func (s *Session) maybeStartDelivery(st *grouplog.State) {
	if !s.started && st != nil && st.BaseSet && st.Level >= s.Level() {
		s.started = true
		s.port.Begin()
	}
}

// onOwnBatch settles, or goes back, by what became of an own batch.
func (ss *sessions) onOwnBatch(g *Replica, sub *Session, o *grouplog.Outcome) {
	switch o.Verdict {
	case grouplog.VerdictCounts:
		age, pending := sub.prop.Age(g.now), sub.prop.Unsettled()
		sub.prop.Counted(&o.Batch, o.From, g.now, sub.settle)
		if observe := g.host.ObserveCommit; observe != nil && sub.prop.Unsettled() < pending { // a replayed batch settles nothing
			observe(age)
		}
		ss.checkDrained(g, sub)
	case grouplog.VerdictGap:
		sub.prop.Dropped(o.Batch.Attempt)
	case grouplog.VerdictUnknown:
		ss.onSessionEnd(g, o.Session)
	}
}

// onSessionEnd reacts to the end of a session that may be one of ours.
func (ss *sessions) onSessionEnd(g *Replica, session uint64) {
	g.ending.forget(session)
	sub := ss.bySession[session]
	if sub == nil {
		return
	}
	delete(ss.bySession, session)
	last, _, known := g.state.Sessions.Last(session)
	lost := sub.prop.InFlight()
	sub.port.EndSession(api.ErrSessionEnded) // first, so that the caller of a failed proposal sees why
	sub.prop.Ended(last, known, g.now, sub.port.OutlivesSession, sub.settle)
	sub.opening = retry.Backoff{}
	if !sub.finished {
		g.log.Warn("session ended by the group", "session", session, "in_flight", lost)
		sub.Report(fmt.Errorf("group %s: session %d: %w", g.key, session, api.ErrSessionEnded))
		ss.openSession(g, sub)
	}
	ss.checkDrained(g, sub)
}

// reconcile settles by the session table what a subscription has proposed: this replica
// has not seen the entries that did.
func (ss *sessions) reconcile(g *Replica, sub *Session) {
	session := sub.prop.Session
	switch last, live, known := g.state.Sessions.Last(session); {
	case live:
		sub.prop.Reconcile(last, g.now, sub.settle)
		ss.checkDrained(g, sub)
	case known || session <= g.state.Index: // else the entry that opens it is still to come
		ss.onSessionEnd(g, session)
	}
}

// reconcileAll follows a jump of the apply cursor to a snapshot.
func (ss *sessions) reconcileAll(g *Replica) {
	for _, sub := range ss.subs {
		if sub.prop.Session != 0 {
			ss.reconcile(g, sub)
		}
	}
	// SessionOpens of ours may stand in what was skipped.
	for _, s := range g.state.Sessions.Sorted() {
		if s.Node == g.host.Node && ss.bySession[s.ID] == nil {
			ss.onSessionOpen(g, &grouplog.Outcome{Kind: grouplog.KindSessionOpen, Session: s.ID, Nonce: s.Nonce, Node: s.Node, OK: true})
		}
	}
	for _, sub := range ss.subs {
		sub.maybeStartDelivery(g.state)
	}
}

// proposeAgain has all proposed once more of which nothing was heard: it may be lost.
func (ss *sessions) proposeAgain(g *Replica) {
	g.leader.refusedAt = time.Time{}
	for _, sub := range ss.subs {
		sub.prop.Resend()
		sub.basing, sub.opening = retry.Backoff{}, retry.Backoff{}
		sub.voter.RetryNow()
	}
	for i := range g.ending.closing {
		g.ending.closing[i].Backoff = retry.Backoff{}
	}
	ss.forgetAbandonedOpens() // which nobody repeats
}

// forgetAbandonedOpens forgets the SessionOpens of subscriptions that have gone. If one is committed after all,
// closeOrphanSessions ends its session.
func (ss *sessions) forgetAbandonedOpens() {
	maps.DeleteFunc(ss.byNonce, func(_ [16]byte, sub *Session) bool { return sub == nil })
}

// expireProposals gives up what is past its deadline, whether the replica can propose or not.
func (ss *sessions) expireProposals(now time.Time) {
	for _, sub := range ss.subs {
		sub.prop.Expire(now, sub.settle)
	}
}

// tickSessions drives everything of sessions that waits for time to pass.
func (ss *sessions) tickSessions(g *Replica) {
	// What a leader has taken is not lost, and copies would make the queue longer.
	queued := g.isLeader() && (g.state.Index < g.lastIndex || !g.disk.hasRoomToLead(g.host.unwritten))
	for _, sub := range ss.subs {
		if !queued || !sub.prop.Sending() {
			sub.prop.Tick(g.now)
		}
		ss.openSession(g, sub)
		sub.expireLostLease(g)
		sub.tickDigests(g)
		sub.refuseSnapshot(g)
		sub.claimKind(g)
		if sub.baseReady && !g.state.BaseSet && sub.keys.MayProposeData(g.state) && g.health.MayProposeBase(len(sub.base), maxBatchBytes) && sub.prop.Session != 0 && sub.basing.IsDue(g.now.Add(-grouplog.TransferTime(len(sub.base))), openRetry) {
			sub.basing.Tried(g.now)
			if err := sub.proposeBase(g); err != nil {
				sub.basing.Dropped()
				g.noteError(err)
			}
		}
		if g.state.BaseSet {
			sub.base, sub.baseReady = nil, false
		}
	}
	ss.closeOrphanSessions(g)
	g.ending.retryClosing(g)
}

// checkDrained lets an unsubscribed subscription finish. All that it waits for is settled,
// so its last commit is at or before the apply cursor.
func (ss *sessions) checkDrained(g *Replica, sub *Session) {
	if sub.finished || !sub.port.IsDrained() || ss.keepsAsMaker(g, sub) || sub.awaitsLastRound(g) {
		return
	}
	sub.finished = true
	sub.port.Closing()
	if s := sub.prop.Session; s != 0 {
		g.ending.close(s)
	}
	// What it owes may lie ahead of this replica, if an earlier one has settled it.
	owed := sub.Owed()
	switch {
	case g.health.HasFailed():
		owed = max(owed, g.cursor.applied.Load()) // nothing more comes here
	case g.state != nil:
		owed = max(owed, g.state.Index)
	}
	sub.port.EndAt(owed)
}

// settleStopped serves subscriptions of a replica that does not run. One that
// stopped will not settle anything any more: what is not known to be committed
// is reported, and a subscription that leaves is let go.
func (ss *sessions) settleStopped(g *Replica) {
	for _, sub := range ss.subs {
		sub.port.TakeInbox(g.now)
		if g.health.HasFailed() {
			ss.abandonWindow(g, sub)
		}
		sub.prop.Expire(g.now, sub.settle)
		ss.checkDrained(g, sub)
	}
}

// abandonWindow reports all that a subscription of a replica that has stopped has in its
// window. If there was anything, its session is of no use any more: the numbers
// go on behind what was given up, and to the log that would be a gap for good.
// The replica may be mended, or another one come, and then the session is closed.
func (ss *sessions) abandonWindow(g *Replica, sub *Session) {
	if sub.prop.Unsettled() == 0 {
		return
	}
	if sub.prop.InFlight() > 0 {
		sub.port.AbandonSession()
	}
	sub.prop.Abandon(sub.settle)
	if s := sub.prop.Session; s != 0 {
		delete(ss.bySession, s)
		sub.prop.Opened(0, g.now)
		sub.port.EndSession(g.health.Err())
		sub.abandonedSession = s
	}
}

// detach takes a subscription that is done off this replica. One that ends with the host leaves
// its session, unless that has a TTL: whoever restarts the node has to know that its program will subscribe again.
func (ss *sessions) detach(g *Replica, sub *Session) {
	g.statusDirty = true
	ss.subs = slices.DeleteFunc(ss.subs, func(s *Session) bool { return s == sub })
	delete(ss.byNonce, sub.nonce)
	delete(ss.bySession, sub.prop.Session)
	sub.port.Closing()
	switch {
	case sub.outlivesNode() && sub.prop.Session != 0: // Unsubscribe has closed it, or else it runs out its TTL
	case g.host.Ctx.Err() != nil:
		ss.expireAtShutdown(g, sub)
	case sub.prop.Session != 0:
		g.ending.close(sub.prop.Session)
	case sub.nonce != [16]byte{}:
		ss.byNonce[sub.nonce] = nil // the session is to be closed as soon as it opens
	}
}

// dismiss ends a subscription because of what became of its structure.
func (ss *sessions) dismiss(g *Replica, sub *Session, cause error) {
	sub.port.TakeInbox(g.now)
	last, _, known := g.state.Sessions.Last(sub.prop.Session)
	sub.prop.Ended(last, known, g.now, sub.port.OutlivesSession, sub.settle)
	sub.prop.Abandon(sub.settle)
	sub.finished = true
	sub.port.SetLastCommit(g.state.Commits)
	sub.Dismiss(fmt.Errorf("group %s: %w", g.key, cause), g.state.Index)
}

// evict ends all subscriptions here because of what became of the structure, and at once:
// what they have not delivered yet is lost for them.
func (ss *sessions) evict(g *Replica, cause error) {
	for _, sub := range ss.subs {
		ss.evictOne(g, sub, cause)
	}
}

func (ss *sessions) evictOne(g *Replica, sub *Session, cause error) {
	if sub.Dismissed() {
		return
	}
	ended := fmt.Errorf("group %s: %w", g.key, cause)
	sub.port.AnnounceEnd(ended)
	sub.port.TakeInbox(g.now)
	sub.prop.Abandon(func(f grouplog.Settlement) { sub.port.Settle(f, 0, cause) })
	sub.finished = true
	sub.Dismiss(ended, 0)
}

// tellSubscriptions has entries delivered that were just applied.
func (ss *sessions) tellSubscriptions(g *Replica, entries []*raftpb.Entry) {
	direct := g.cursor.visible() == g.state.Index && subscription.CanDeliverDirect(len(ss.subs), entries)
	for _, sub := range ss.subs {
		sub.maybeStartDelivery(g.state)
		if !direct || !sub.port.DeliverDirect(g.Source(), entries) {
			sub.Notify()
		}
	}
}

// onRecordDropped hears that the queue to the leader had no room for a record, which may be of any subscription.
func (ss *sessions) onRecordDropped(ending *endingSessions) {
	for _, sub := range ss.subs {
		sub.opening.Dropped()
		sub.basing.Dropped()
	}
	for i := range ending.closing {
		ending.closing[i].Dropped()
	}
}

// onlyFollowed reports whether all who subscribe here take a replica as it comes:
// the catalog's group is such a one, on all its nodes. What nodes have a replica
// for no other reason than that they once had a voter, would keep a learner.
func (ss *sessions) onlyFollowed() bool {
	return len(ss.subs) > 0 && !slices.ContainsFunc(ss.subs, func(s *Session) bool { return !s.Config().Passive })
}
