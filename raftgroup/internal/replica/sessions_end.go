package replica

import (
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// A subscription that ends while its node has no replica leaves its session open:
// there is nobody who could close it. So does one whose replica is removed before
// it has. As long as the process lives, the group takes the session for one in
// use: it keeps a learner here, and may be asked for a snapshot. So the next
// replica of the node closes it, unless the node has disowned it first (leader_owners.go).
// A replica also closes those of a greater incarnation, which
// the node had before its data directory was restored: nothing else would end them.

// endingSessions are the sessions that this replica is about to close.
type endingSessions struct {
	closing []closingSession

	// orphans are the live sessions of this process that no subscription here is known
	// to have, and since when. One that is about to hang on this replica brings its own
	// within openRetry.
	orphans map[uint64]time.Time
}

func (e *endingSessions) isIdle() bool { return len(e.closing) == 0 && len(e.orphans) == 0 }

// closeOrphanSessions has sessions closed that nobody has any more.
func (ss *sessions) closeOrphanSessions(g *Replica) {
	var found []uint64
	if here := g.state.Sessions.OfNode(g.host.Node); len(here) > len(ss.bySession) && !g.state.Deleted {
		for _, s := range here {
			if s.Incarnation >= g.host.CurrentIncarnation() && !s.OutlivesNode() && ss.bySession[s.ID] == nil && ss.byNonce[s.Nonce] == nil && !g.ending.isClosing(s.ID) {
				found = append(found, s.ID)
			}
		}
	}
	if len(found) == 0 {
		g.ending.orphans = nil
		return
	}
	slices.Sort(found)
	before := g.ending.orphans
	g.ending.orphans = make(map[uint64]time.Time, len(found))
	for _, session := range found {
		since, known := before[session]
		switch {
		case !known || g.host.registry.HasSession(g.key.Structure, session):
			g.ending.orphans[session] = g.now
		case g.now.Sub(since) < openRetry:
			g.ending.orphans[session] = since
		default:
			g.log.Info("closing a session that nobody here has any more", "session", session)
			g.ending.close(session)
		}
	}
}

// closingSession is a session of this node that nobody uses any more.
type closingSession struct {
	session uint64
	expires bool // state machines see an expiry: its owner has not unsubscribed
	retry.Backoff
}

// close has a session closed in the log, now or when that is possible.
func (e *endingSessions) close(session uint64) {
	if !e.isClosing(session) {
		e.closing = append(e.closing, closingSession{session: session})
	}
}

func (e *endingSessions) isClosing(session uint64) bool {
	return slices.ContainsFunc(e.closing, func(c closingSession) bool { return c.session == session })
}

// forget stops closing a session.
func (e *endingSessions) forget(session uint64) {
	e.closing = slices.DeleteFunc(e.closing, func(c closingSession) bool { return c.session == session })
}

// retryClosing proposes again to close sessions, until the log has it.
func (e *endingSessions) retryClosing(g *Replica) {
	e.closing = slices.DeleteFunc(e.closing, func(c closingSession) bool {
		_, live, _ := g.state.Sessions.Last(c.session)
		return !live && c.session <= g.state.Index // else this replica has not seen it open yet
	})
	for i := range e.closing {
		c := &e.closing[i]
		if g.lead == raft.None || c.session > g.state.Index || !c.Take(g.now, openRetry) {
			continue
		}
		if err := c.propose(g); err != nil {
			c.Dropped()
			g.log.Debug("session not closed, will try again", "session", c.session, "error", err)
		}
	}
}

func (c *closingSession) propose(g *Replica) error {
	if c.expires {
		return g.proposeRecord(grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: c.session})
	}
	return g.proposeRecord(grouplog.KindSessionClose, &grouppb.SessionClose{Session: c.session})
}

// expireAtShutdown ends a session with a TTL now. Its owner has been told, and nothing can renew it.
func (ss *sessions) expireAtShutdown(g *Replica, sub *Session) {
	if s := sub.prop.Session; s != 0 && sub.Config().SessionTTL > 0 && !g.ending.isClosing(s) && g.mayCommit() {
		g.ending.closing = append(g.ending.closing, closingSession{session: s, expires: true})
		g.ending.retryClosing(g)
	}
}

// mayCommit is false if a proposal is known to be futile for now.
func (g *Replica) mayCommit() bool {
	if !g.mayStep() || g.quorumLost || g.retired || g.state.Deleted {
		return false
	}
	return majority.Among(g.state.Conf.GetVoters(), func(r uint64) bool { return !g.host.Refusals.Refuses(g.state.Members[id.Replica(r)]) })
}

// anySession selects all sessions that a replica is closing.
const anySession = 0

// closingQuery proposes the ends of sessions without waiting for a tick, and asks whether it is worth
// waiting for that of one session. At the base level no state machine can see a session's end.
type closingQuery struct{ session uint64 }

func (q closingQuery) serve(g *Replica, reply func(pending bool, err error)) {
	if len(g.ending.closing) == 0 || !g.mayCommit() || g.state.Level == grouplog.LevelBase {
		reply(false, nil)
		return
	}
	g.ending.retryClosing(g)
	reply(g.ending.isClosing(q.session) || q.session == anySession && len(g.ending.closing) > 0, nil)
}

// AwaitClosed waits until the log has the end of every session that this node has given up, the replica
// cannot commit them, or ctx ends. It needs no ticks, so it works while the host closes.
func (g *Replica) AwaitClosed(ctx context.Context) { source{g}.AwaitClosed(ctx, anySession) }

func (s source) AwaitClosed(ctx context.Context, session uint64) {
	_ = s.g.host.poll(ctx, s.g.host.TickInterval/4, func() bool { // the session expires otherwise
		pending, _ := Ask(ctx, s.g, closingQuery{session})
		return !pending
	})
}

// makerWait is how long a subscription that ends waits for the leader to name a maker, and then for its
// snapshot to be fetched. A look of the leader's may come just too early for its next request.
const makerWait = rebalance.ChangeRetry + 2*dutyInterval

// keptMaker is how far a subscription has come that stays for a snapshot. It stays for one request: in a busy
// group the next one is due at once.
type keptMaker struct {
	since   time.Time // makerWait counts from here
	request uint64    // index of the one that has named it; 0: none has
	namedAt time.Time
}

// keepsAsMaker reports whether a subscription that would end is to stay for the sake of a snapshot. Where
// all subscriptions are short, no request would ever be in time for one; and where their processes end with
// them, nobody could fetch what they have made.
func (ss *sessions) keepsAsMaker(g *Replica, sub *Session) bool {
	if !g.isRunning() || g.state.Deleted || sub.prop.Session == 0 || sub.port.FailedMake() == subscription.NeverMakes {
		return false
	}
	if g.noQuorum {
		return false // its snapshot could not be announced
	}
	if sub.voter.IsOutvoted() || g.state.Digests.IsTied(sub.prop.Session) {
		return false // its snapshot would not be adopted, and the repair begins with its end
	}
	request, asked := g.state.Request, false
	if request != nil {
		_, asked, _ = g.state.Sessions.Last(request.Session)
	}
	k := &sub.kept
	if isNamed := asked && request.Session == sub.prop.Session; isNamed && k.request == 0 {
		*k = keptMaker{since: g.now, request: request.Index, namedAt: g.now}
	}
	switch {
	case k.request != 0 && k.request == sub.port.FailedMake():
		return false
	case k.request <= sub.movedAt && k.request > max(g.snaps.Unannounced().Index, g.state.Announced.Ref.Index):
		return false // it was lost with the previous replica
	case asked && request.Index == k.request && !g.store.refusals.IsRefused(g.state):
		// Delivery has to come there as that session, and make it, in the time that any maker has.
		if g.now.Sub(k.namedAt) < g.host.SnapshotTimeout {
			k.since = g.now
		}
	case ss.isOnlyHolder(g, sub.prop.Session), k.request == 0 && !asked && (g.state.SnapshotDue() || sub.wantsSnapshot(g)):
	default:
		return false
	}
	sched.TrackSince(&k.since, true, g.now)
	return g.now.Sub(k.since) < makerWait
}

// isOnlyHolder reports whether the newest snapshot was made on this node, behind an index, and no other
// member has fetched it yet. A voter need not wait for an optional snapshot, which perhaps nobody fetches.
func (ss *sessions) isOnlyHolder(g *Replica, behind uint64) bool {
	if g.snaps.IsNewestOptional() && votes(g.state.Conf, uint64(g.self)) {
		return false
	}
	newest := g.state.Announced
	return newest.Node == g.host.Node && newest.Ref.Index > behind && len(g.state.Members) > 1 && g.files.Sent.Load() != newest.Ref.Index
}
