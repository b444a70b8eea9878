package raftgroup

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// leaderlessTime is how long a replica does without a leader before it asks its
	// group whether it is still wanted; the pause doubles with each answer that
	// it is, or that nobody could tell, until other nodes are seen than before.
	leaderlessTime    = 10 * time.Second
	maxLeaderlessTime = 5 * time.Minute
	// leavingPause is the same on a node that leaves: it waits for nothing else.
	leavingPause = time.Second
)

// maxConfirmations bounds the confirmations that wait for raft at the same time.
const maxConfirmations = 256

// leaderContact watches whether a replica has a leader. One that has none for long, or
// of which the log says that it is not a member, may have been removed while
// it was away. Only its group can tell: see State.Standing of package grouplog.
type leaderContact struct {
	lostAt  time.Time // since when there is no leader; zero: there is one
	heardAt time.Time // when the leader was last heard of
	askedAt time.Time
	pause   time.Duration
}

// found notes that a replica has just heard of its leader, or leads. The next tick may be
// too late for that: it may rest by then, and would show for as long as it does that it
// has no leader.
func (l *leaderContact) found(now time.Time) { l.lostAt, l.heardAt, l.pause = time.Time{}, now, 0 }

// unheardByLearner reports whether a learner has not heard of its leader for long. It never
// asks for votes, and so its raft never forgets a leader by itself.
func (l *leaderContact) unheardByLearner(g *Group) bool {
	return g.roleName() == RoleLearner && g.now.Sub(l.heardAt) >= leaderlessTime
}

// tick looks whether there is a leader, and asks for the standing when it is time.
func (l *leaderContact) tick(g *Group) {
	silent := g.diskFull || l.unheardByLearner(g) // with a full disk it asks for no votes either
	was := l.lostAt
	trackSince(&l.lostAt, g.lead == raft.None || silent, g.now)
	if l.lostAt.IsZero() {
		l.pause = 0
	}
	g.statusDirty = g.statusDirty || was != l.lostAt
	g.pursueDispute()
	if g.isLeader() || !l.due(g) {
		return
	}
	l.askedAt = g.now
	l.pause = min(max(2*l.pause, leaderlessTime), maxLeaderlessTime)
	g.askStanding()
	if g.roleName() == RoleLearner { // it may be the only one that has heard of the end of a membership change
		for _, voter := range g.state.Conf.GetVoters() {
			g.tellMembership(id.Replica(voter))
		}
	}
}

// due reports whether it is time to ask.
func (l *leaderContact) due(g *Group) bool {
	outside := !g.isMember()
	if l.lostAt.IsZero() && !outside {
		return false
	}
	if g.host.watch.nodesChangedSince(l.askedAt) {
		l.pause = min(l.pause, leaderlessTime)
	}
	since := g.now.Sub(l.askedAt)
	switch {
	case g.host.leaving.Load():
		if since < leavingPause {
			return false
		}
	case since < l.pause, !outside && g.now.Sub(l.lostAt) < leaderlessTime:
		return false
	}
	return !g.host.isJoining(g.key.Structure) // that asks by itself
}

func (h *Host) isJoining(s id.Structure) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.joining[s] != nil
}

// askedStanding names the call that asks what a replica is to its group.
type askedStanding struct{ g *Group }

// askStanding asks for the standing of a replica, and has its log compared with the leader's.
func (g *Group) askStanding() {
	req, members := g.named(g.self), []id.Node(nil)
	if g.state != nil { // else it is prepared, or waits for its snapshot
		members = nodesOf(g.state.Members)
	}
	req.History = g.store.history.Encode(g.hardState.GetCommit())
	var d dispute
	if g.inDispute() {
		d, members = g.dispute, append(members, g.dispute.node)
		req.LostIndex, req.LostTerm = g.hasLostUpTo(), d.term
	}
	g.host.askStanding(g, req, d, members)
}

// askStanding asks the group's leader what became of this replica, and removes
// it, with its files, if that has confirmed with a majority that it was removed. One that
// was never made a member becomes one. One that contradicts the group is quarantined instead.
func (h *Host) askStanding(g *Group, req *grouppb.ReplicaRequest, d dispute, members []id.Node) {
	h.jobs.questions.addAlone(askedStanding{g}, func() {
		req.Release = h.leaving.Load()
		hint := g.Status().LeaderNode
		var resp grouppb.StandingResponse
		if err := h.askLeader(g.key.Structure, &hint, methodStanding, req, &resp, members...); err != nil {
			g.log.Debug("nobody can say whether this replica is still wanted", "error", err)
			if h.leaving.Load() {
				g.call(func() { g.noteLeaveWaits(noAnswer(err)) })
			}
			return
		}
		if resp.Quarantine != nil || d != (dispute{}) {
			agrees, err := inStep(h.ctx, g, func(reply func(bool, error)) { reply(!g.retired && g.onRuling(d, hint, &resp), nil) })
			if err != nil || !agrees {
				return
			}
		}
		if resp.Standing == grouppb.StandingResponse_INTENDED && !h.leaving.Load() {
			if err := h.beginJoin(g.key.Structure, hint, joinState{}); err != nil { // the one that made it has given up
				g.log.Debug("this replica is not made a member now", "error", err)
			}
		}
		if resp.Standing != grouppb.StandingResponse_REMOVED {
			g.call(func() { g.noteLeaveWaits(resp.Waits) })
			return
		}
		g.log.Info("this replica was removed from its group while it was away; removing what it left here", "told by", hint.String())
		removed, err := h.remove(h.ctx, g, nil)
		if err != nil {
			g.log.Error("something of a removed replica is left on this node", "error", err)
		}
		if !removed {
			return
		}
		h.joinIfAwaited(g.key.Structure, hint)
	})
}

// joinIfAwaited has a replica got if subscriptions wait for one, since the one that
// was here has just been removed.
func (h *Host) joinIfAwaited(s id.Structure, hint id.Node) {
	h.mu.Lock()
	awaited := h.awaitedLocked(s)
	h.mu.Unlock()
	if !awaited || h.leaving.Load() {
		return
	}
	if err := h.Join(s, hint); err != nil {
		h.cfg.Logger.Error("no new replica for the subscriptions here", "structure", s.String(), "error", err)
	}
}

// serveStanding answers a replica that asks what it is: see standingStep.
func (h *Host) serveStanding(ctx context.Context, from id.Node, request []byte) (protoMessage, error) {
	var req grouppb.ReplicaRequest
	g, err := h.replicaAsked(request, &req)
	if err != nil {
		return nil, err
	}
	return inStep(ctx, g, func(reply func(protoMessage, error)) { g.standingStep(&req, from, reply) })
}

// standingStep answers what a replica is to the group, from a state that a
// majority has confirmed to be the newest.
func (g *Group) standingStep(req *grouppb.ReplicaRequest, from id.Node, reply func(protoMessage, error)) {
	g.confirm(func(err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		standing, known := g.state.Standing(id.Replica(req.Replica))
		resp := &grouppb.StandingResponse{Standing: standing, Voters: uint32(len(g.state.Conf.GetVoters())), Quarantine: g.judge(req)}
		switch {
		case resp.Quarantine != nil:
			g.reportConflict(from, resp.Quarantine.Index, resp.Quarantine.Lost, false)
			reply(resp, nil)
		case !known:
			reply(nil, fmt.Errorf("group %s: %w: replica %d was never given out", g.key, errBadMessage, req.Replica))
		case standing == grouppb.StandingResponse_INTENDED && req.Release:
			g.refuseReplica(req.Replica, "its node leaves", func(_ protoMessage, err error) {
				reply(nil, fmt.Errorf("group %s: %w: it is being given up: %w", g.key, ErrBusy, err))
			})
		case standing == grouppb.StandingResponse_REMOVED:
			g.confirmChange(func(err error) {
				if err != nil {
					reply(nil, err)
					return
				}
				reply(resp, nil)
			})
		default:
			resp.Waits = g.leader.rebalancer.waits
			reply(resp, nil)
		}
	})
}

// A replica that is removed from its group rarely reads so in its log: the entry
// that removes it is the last that it is sent, and that it was committed comes
// with the next one. It would do without a leader for leaderlessTime, and only then
// ask what it is; for as long, the subscriptions on it could not propose.
//
// So who leads tells a replica that it has removed, once, when that is applied;
// and whoever gets a message of a replica that its own log says was removed
// answers with the same notice: one that was away calls for votes within an
// election time-out of its return. The notice has no body and proves nothing: who
// gets it asks its group for its standing at once, and only what comes of that counts.

const (
	// removedNoticePause is the pause between two such notices to one replica, and
	// between two questions that they make one ask: longer than the answer takes.
	removedNoticePause = time.Second
	// maxRemovedNotices bounds the replicas of which a group knows when they were told.
	maxRemovedNotices = 64
)

// removedNotices are replicas that this one has told that they were removed, and when.
type removedNotices map[id.Replica]time.Time

// notifyRemoved tells a replica that is not of this group any more that it had
// better ask, unless it has just been told. A replica that this log knows nothing
// of, or that may still be added, is none.
func (g *Group) notifyRemoved(r id.Replica, node id.Node) {
	if !g.state.MayBeMember(r) {
		g.promptStanding(r, node)
	}
}

// promptStanding has a replica ask for its standing, unless it has just been told to.
func (g *Group) promptStanding(r id.Replica, node id.Node) {
	if node.IsZero() || g.now.Sub(g.removedNotices[r]) < removedNoticePause {
		return
	}
	if g.removedNotices == nil || len(g.removedNotices) >= maxRemovedNotices {
		g.removedNotices = make(removedNotices)
	}
	g.removedNotices[r] = g.now
	g.tell(r, node, []byte{wireRemovedNotice})
}

// notifyAllRemoved tells the replicas that a change has just removed.
func (g *Group) notifyAllRemoved(o *grouplog.Outcome) {
	if !g.isLeader() {
		return
	}
	for _, m := range o.Removed {
		g.notifyRemoved(m.Replica, m.Node)
	}
}

// onRemovedNotice hears from another replica that this one was removed, or contradicts it. It asks.
func (g *Group) onRemovedNotice() {
	l := &g.leaderContact
	if g.rn == nil || g.failure != nil || g.isLeader() || g.now.Sub(l.askedAt) < removedNoticePause || g.host.isJoining(g.key.Structure) {
		return
	}
	l.askedAt = g.now
	l.pause = max(l.pause, leaderlessTime)
	g.askStanding()
}
