package replica

import (
	"fmt"
	"strings"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/history"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// leaderlessTime is how long a replica does without a leader before it asks its
	// group whether it is still wanted; the pause doubles with each answer that
	// it is, or that nobody could tell, until other nodes are seen than before.
	leaderlessTime    = 10 * time.Second
	maxLeaderlessTime = 5 * time.Minute
	// LeavingPause is the same on a node that leaves: it waits for nothing else.
	LeavingPause = time.Second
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
func (l *leaderContact) unheardByLearner(g *Replica) bool {
	return g.roleName() == api.RoleLearner && g.now.Sub(l.heardAt) >= leaderlessTime
}

// tick looks whether there is a leader, and asks for the standing when it is time.
func (l *leaderContact) tick(g *Replica) {
	silent := g.health.IsStalled() || l.unheardByLearner(g) // with a full disk it asks for no votes either
	was := l.lostAt
	sched.TrackSince(&l.lostAt, g.lead == raft.None || silent, g.now)
	if l.lostAt.IsZero() {
		l.pause = 0
	}
	g.statusDirty = g.statusDirty || was != l.lostAt
	l.pursueDispute(g)
	if g.isLeader() || !l.due(g) {
		return
	}
	l.askedAt = g.now
	l.pause = min(max(2*l.pause, leaderlessTime), maxLeaderlessTime)
	l.askStanding(g)
	if g.roleName() == api.RoleLearner { // it may be the only one that has heard of the end of a membership change
		for _, voter := range g.state.Conf.GetVoters() {
			g.tellMembership(id.Replica(voter))
		}
	}
}

// pursueDispute asks for a ruling, unless that was just done.
func (l *leaderContact) pursueDispute(g *Replica) {
	if g.guard.InDispute(g.now) && g.now.Sub(l.askedAt) >= removedNoticePause {
		l.askedAt = g.now
		l.askStanding(g)
	}
}

// due reports whether it is time to ask.
func (l *leaderContact) due(g *Replica) bool {
	outside := !g.isMember()
	if l.lostAt.IsZero() && !outside {
		return false
	}
	if g.host.Watch.NodesChangedSince(l.askedAt) {
		l.pause = min(l.pause, leaderlessTime)
	}
	since := g.now.Sub(l.askedAt)
	switch {
	case g.host.Leaving.Load():
		if since < LeavingPause {
			return false
		}
	case since < l.pause, !outside && g.now.Sub(l.lostAt) < leaderlessTime:
		return false
	}
	return !g.host.registry.IsJoining(g.key.Structure) // that asks by itself
}

// askedStanding names the call that asks what a replica is to its group.
type askedStanding struct{ g *Replica }

// askStanding asks for the standing of a replica, and has its log compared with the leader's.
func (l *leaderContact) askStanding(g *Replica) {
	req, members := replicaRequest(&g.key, g.self), []id.Node(nil)
	if g.state != nil { // else it is prepared, or waits for its snapshot
		members = hostenv.NodesOf(g.state.Members)
	}
	req.History = g.store.history.Encode(g.hardState.GetCommit())
	var d history.Dispute
	if g.guard.InDispute(g.now) {
		d, members = g.guard.Dispute(), append(members, g.guard.Dispute().Node)
		req.LostIndex, req.LostTerm = g.guard.HasLostUpTo(g.now), d.Term
	}
	remove := g.host.registry.Remove
	if g.isWorthParking() {
		remove = g.host.registry.Park
	}
	g.host.askStanding(g, req, d, members, remove)
}

// CheckStopped is CheckStanding for a replica whose steps do not run raft. members may know its leader.
func (h *Runtime) CheckStopped(g *Replica, members []id.Node) {
	h.askStanding(g, replicaRequest(&g.key, g.self), history.Dispute{}, members, h.registry.Remove)
}

// askStanding asks the group's leader what became of this replica, and calls
// remove if that has confirmed with a majority that it was removed. One that
// was never made a member becomes one. One that contradicts the group is quarantined instead.
func (h *Runtime) askStanding(g *Replica, req *grouppb.ReplicaRequest, d history.Dispute, members []id.Node, remove func(*Replica) (bool, error)) {
	h.Jobs.Questions.AddAlone(askedStanding{g}, func() {
		req.Release = h.Leaving.Load()
		hint := g.Status().LeaderNode
		var resp grouppb.StandingResponse
		if err := h.AskLeader(g.key.Structure, &hint, wire.MethodStanding, req, &resp, members...); err != nil {
			g.log.Debug("nobody can say whether this replica is still wanted", "error", err)
			if h.Leaving.Load() {
				g.Post(leaveExplained{noAnswer(err)})
			}
			return
		}
		if resp.Quarantine != nil || d != (history.Dispute{}) {
			agrees, err := Ask(h.Ctx, g, leaderRuling{d, hint, &resp})
			if err != nil || !agrees {
				return
			}
		}
		if resp.Standing == grouppb.StandingResponse_INTENDED && !h.Leaving.Load() {
			if err := h.registry.ResumeJoin(g.key.Structure, hint); err != nil { // the one that made it has given up
				g.log.Debug("this replica is not made a member now", "error", err)
			}
		}
		if resp.Standing != grouppb.StandingResponse_REMOVED {
			g.Post(leaveExplained{resp.Waits})
			return
		}
		g.log.Info("this replica was removed from its group", "told by", hint.String())
		removed, err := remove(g)
		if err != nil {
			g.log.Error("something of a removed replica is left on this node", "error", err)
		}
		if !removed {
			return
		}
		h.registry.JoinIfAwaited(g.key.Structure, hint)
	})
}

// Standing asks the leader whether a replica is still a member.
type Standing struct {
	Request *grouppb.ReplicaRequest
	From    id.Node
}

// serve answers what a replica is to the group, from a state that a
// majority has confirmed to be the newest.
func (ask Standing) serve(g *Replica, reply func(wire.ProtoMessage, error)) {
	if ask.Request.Parked {
		reply(g.serveParked(ask.Request))
		return
	}
	g.reads.confirm(g, func(err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		asker := id.Replica(ask.Request.Replica)
		standing, known := g.state.Standing(asker)
		resp := &grouppb.StandingResponse{Standing: standing, Voters: uint32(len(g.state.Conf.GetVoters())), Quarantine: g.logView().Judge(ask.Request, g.rn.term(), g.rn.matches()[asker])}
		switch {
		case resp.Quarantine != nil:
			resp.Quarantine.Leader, resp.Quarantine.At = g.host.Node[:], g.host.Wall().UnixNano()
			g.reportConflict(ask.From, resp.Quarantine.Index, resp.Quarantine.Lost, false)
			reply(resp, nil)
		case !known:
			reply(nil, fmt.Errorf("group %s: %w: replica %d was never given out", g.key, wire.ErrBadMessage, ask.Request.Replica))
		case standing == grouppb.StandingResponse_INTENDED && ask.Request.Release:
			g.leader.refuseReplica(g, ask.Request.Replica, "its node leaves", func(_ wire.ProtoMessage, err error) {
				reply(nil, fmt.Errorf("group %s: %w: it is being given up: %w", g.key, api.ErrBusy, err))
			})
		case standing == grouppb.StandingResponse_REMOVED && !ask.Request.Release && g.leader.needsRemovedCopy(g, ask.From):
			reply(nil, fmt.Errorf("group %s: %w: its successor in the standby site is catching up", g.key, api.ErrBusy))
		case standing == grouppb.StandingResponse_REMOVED:
			g.reads.confirmChange(g, func(err error) { reply(resp, err) })
		default:
			resp.Waits = g.leader.rebalancer.Waits()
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

// standingPrompts says when other replicas were last told to check their standing.
type standingPrompts map[id.Replica]time.Time

func (p standingPrompts) isIdle() bool { return len(p) == 0 }

// notifyRemoved tells a replica that is not of this group any more that it had
// better ask, unless it has just been told. A replica that this log knows nothing
// of, or that may still be added, is none.
func (p *standingPrompts) notifyRemoved(g *Replica, r id.Replica, node id.Node) {
	if !g.state.MayBeMember(r) {
		p.promptStanding(g, r, node)
	}
}

// promptStanding has a replica ask for its standing, unless it has just been told to.
func (p *standingPrompts) promptStanding(g *Replica, r id.Replica, node id.Node) {
	if node.IsZero() || g.now.Sub((*p)[r]) < removedNoticePause {
		return
	}
	if *p == nil || len(*p) >= maxRemovedNotices {
		*p = make(standingPrompts)
	}
	(*p)[r] = g.now
	g.tell(r, node, []byte{wire.KindRemovedNotice})
}

// onRemovedNotice hears from another replica that this one was removed, or contradicts it. It asks.
func (l *leaderContact) onRemovedNotice(g *Replica) {
	if !g.isRunning() || g.isLeader() || g.now.Sub(l.askedAt) < removedNoticePause || g.host.registry.IsJoining(g.key.Structure) {
		return
	}
	l.askedAt = g.now
	l.pause = max(l.pause, leaderlessTime)
	l.askStanding(g)
}

// maxErrorText bounds what is kept of the errors of nodes that did not answer.
const maxErrorText = 400

// noAnswer says that nobody could tell a replica what becomes of it.
func noAnswer(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if len(text) > maxErrorText {
		text = strings.ToValidUTF8(text[:maxErrorText], "") + "…"
	}
	return "no leader of its group answers this node: " + text
}

// leaveExplained says why this replica is still on a node that leaves.
type leaveExplained struct{ why string }

func (r leaveExplained) handle(g *Replica) {
	g.statusDirty, g.board.leaveWaits = g.statusDirty || g.board.leaveWaits != r.why, r.why
}
