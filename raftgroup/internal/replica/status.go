package replica

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// statusBoard is what a replica needs to publish its status.
type statusBoard struct {
	leaveWaits string            // why the leader does not take this replica from a node that leaves; as it said last
	shownAt    uint64            // commit index plus applied index of the status shown
	shownConf  *raftpb.ConfState // whose members it shows
}

// publishStatus lets others see how the replica does: when something about its
// role or membership changed, and with a tick when the log has moved.
func (b *statusBoard) publishStatus(g *Replica, ticked bool) {
	g.sessions.tellQuorum(g)
	position := g.hardState.GetCommit() // which goes on alone while the disk hangs
	if g.state != nil {
		position += g.state.Index
	}
	if !g.statusDirty && (!ticked || position == b.shownAt) {
		return
	}
	g.statusDirty, b.shownAt = false, position
	g.first.Store(g.sessions.onlyFollowed())
	st := &api.GroupStatus{
		Group: g.key, Replica: g.self, Role: g.roleName(), IsLeader: g.isLeader(), Failed: g.health.HasFailed(),
		Subscriptions: len(g.sessions.subs), DiskFull: g.health.IsStalled() || g.health.IsDiskFull() && !g.IsInternal(), Quiet: g.quietness.quiet, QuorumLost: g.quorumLost, Leaderless: !g.leaderContact.lostAt.IsZero(), LastError: g.lastError,
		Waits: g.leader.rebalancer.Waits(), Missing: g.leader.rebalancer.Missing(),
		Term: g.hardState.GetTerm(), // also of one that has stopped: see toldSnapshot
	}
	if st.Waits == "" && !st.IsLeader && g.host.Leaving.Load() {
		st.Waits = b.leaveWaits
	}
	shownConf := b.shownConf
	if g.state != nil {
		b.describeState(g, st)
	}
	if g.isRunning() {
		basic := g.rn.BasicStatus()
		st.Term, st.Commit, st.Leader = basic.GetTerm(), basic.GetCommit(), id.Replica(g.lead)
		if !g.leaderContact.lostAt.IsZero() && !g.health.IsStalled() {
			st.Leader = 0 // a learner's raft never forgets one that is gone
		}
		st.LeaderNode = g.state.Members[st.Leader]
		if st.IsLeader {
			st.Match, st.StandbyBehind = g.rn.matches(), g.leader.standby.behindSince()
		}
	}
	was := g.status.Swap(st)
	g.host.News.Add(1)
	if !isSameLeadership(was, st) {
		for _, sub := range g.sessions.subs {
			sub.port.LeaderChanged()
		}
	}
	if !g.retired && (shownConf != b.shownConf || was.Deleted != st.Deleted || !isSameLeadership(was, st)) {
		g.host.Pairs.Replace(was, st)
	}
	if was.Voter != st.Voter || was.IsLeader != st.IsLeader || was.Failed != st.Failed || was.Deleted != st.Deleted {
		g.host.registry.HostedChanged(g.key) // not before: it is the status that is told
	}
}

func isSameLeadership(a, b *api.GroupStatus) bool {
	return a.Term == b.Term && a.IsLeader == b.IsLeader && a.LeaderNode == b.LeaderNode && a.Group == b.Group
}

// isMember reports whether the log, as far as it is applied here, lists this replica.
func (g *Replica) isMember() bool {
	return g.state != nil && grouplog.InConf(g.state.Conf, uint64(g.self))
}

// describeState fills in what the applied state tells. Maps are shared where they are the same.
func (b *statusBoard) describeState(g *Replica, st *api.GroupStatus) {
	st.Applied, st.Commits, st.Clock = g.state.Index, g.state.Commits, time.Unix(0, g.state.Clock)
	st.Deleted, st.Options = g.state.Deleted, g.state.Options
	if st.Deleted {
		st.LeaseTTL = leaseTTL(g)
	}
	st.Snapshot, st.Sessions, st.Joint = g.snaps.Held(), len(g.state.Sessions.Live), grouplog.IsJoint(g.state.Conf)
	st.Bytes, st.FeatureLevel = g.state.StoredBytes(), uint32(g.state.Level)
	st.SnapshotError, st.Uncompacted = g.snaps.FetchError(), g.store.refusals.WhyUncompacted(g.state, g.localRefusal())
	st.Divergence, st.Keys = g.sessions.describeDivergence(g), g.state.KeyStatus()
	st.EndedSessions = len(g.state.Sessions.Tombstones)
	st.Orphaned = g.state.Sessions.HasOlder(g.host.Node, g.host.CurrentIncarnation())
	switch before := g.status.Load(); {
	case before.Voters != nil && b.shownConf == g.state.Conf:
		// The same membership, and nobody changes a status: it is shared.
		st.Voters, st.Learners = before.Voters, before.Learners
	case g.state.OnlyVoters():
		st.Voters, st.Learners = g.state.Members, noMembers // shared as well
	default:
		st.Voters, st.Learners = make(map[id.Replica]id.Node), make(map[id.Replica]id.Node)
		for _, r := range g.state.Conf.GetVoters() {
			st.Voters[id.Replica(r)] = g.state.Members[id.Replica(r)]
		}
		for _, r := range slices.Concat(g.state.Conf.GetLearners(), g.state.Conf.GetLearnersNext()) {
			st.Learners[id.Replica(r)] = g.state.Members[id.Replica(r)]
		}
	}
	for _, r := range g.state.Conf.GetVotersOutgoing() {
		lazymap.Put(&st.Outgoing, id.Replica(r), g.state.Members[id.Replica(r)])
	}
	b.shownConf = g.state.Conf
	_, st.Voter = st.Voters[g.self]
}

// noMembers is shared by all that have none.
var noMembers = map[id.Replica]id.Node{}

// roleName tells the role of this replica.
func (g *Replica) roleName() api.Role {
	switch {
	case g.health.HasFailed():
		return api.RoleStopped
	case g.health.AwaitsSnapshot():
		return api.RoleAwaitingSnapshot
	case g.rn == nil:
		return api.RolePrepared
	case g.role == raft.StateLeader:
		return api.RoleLeader
	case g.role == raft.StateCandidate || g.role == raft.StatePreCandidate:
		return api.RoleCandidate
	case !slices.Contains(g.state.Conf.GetVoters(), uint64(g.self)):
		return api.RoleLearner
	}
	return api.RoleFollower
}

// SharedStatus is Status without the copy. The caller must not change it.
func (g *Replica) SharedStatus() *api.GroupStatus { return g.status.Load() }

// Status returns what the replica last said of itself: some ticks old at most.
func (g *Replica) Status() api.GroupStatus { return *g.status.Load() }

// WhyAwake says why the replica is not quiesced, for a simulation. Nothing may step it meanwhile.
func (g *Replica) WhyAwake() string {
	switch {
	case g.quietness.quiet:
		return "quiet"
	case !g.isIdle():
		why := fmt.Sprintf("not calm: lead %d, last %d, applied %d, appends %d, waiters %d, reads %d, closing %d",
			g.lead, g.lastIndex, g.state.Index, len(g.disk.appends), len(g.records.waiters), len(g.reads.confirmations), len(g.ending.closing))
		for _, sub := range g.sessions.subs {
			why += fmt.Sprintf("; subscription resting %t, window %d, session %d", sub.isIdle(g.state), sub.prop.Unsettled(), sub.prop.Session)
		}
		return why
	case !g.isLeader():
		return "calm"
	}
	nodes := g.host.LiveNodes()
	d := g.leader.rebalancer.Plan(g.leader.view(g, nodes)).Decide()
	down := g.leader.downNodes(g)
	_, settled := g.leader.canRest(g, nodes, down)
	return fmt.Sprintf("leads, calm since %s, caught up %t, heard %t, settled %t; sessions missing %d, change pending %t, offered %t; decides: place %d, transfer %d, change %d, open %t, better %t, surplus %d; waits: %s",
		g.idleSince, down.allCaughtUp(g.rn, g.state.Members, g.lastIndex), down.allHeard(g.rn, g.state.Members, g.self), settled, len(g.leader.missingSessions), g.leader.changePending(g.now), g.quietness.offer != nil,
		len(d.Place), d.Transfer, len(d.Change), d.Pending, d.Better, len(d.Surplus), d.Waits)
}

// quorumLostAfter is how many election time-outs a replica knows no leader
// before it says that the quorum is lost: an election takes one or two.
const quorumLostAfter = 5

// emit tells the host's observer. It runs in the step.
func (g *Replica) emit(e api.Event) {
	if f := g.host.Events; f != nil {
		e.Group, e.At = g.key, g.now
		f(e)
	}
}

// noteLeader tells of a new leader. A replica's first one may have led for long, unless the replica has voted in its
// election. That is no news after a restart. A new replica reports it, since that ends the alarm of the one before.
func (l *leaderContact) noteLeader(g *Replica, hadLeader bool) {
	if g.lead == raft.None {
		return
	}
	st := g.rn.BasicStatus()
	hasVoted := st.GetTerm() > g.rn.startTerm && st.GetVote() != raft.None
	if isChange := hadLeader || hasVoted; isChange || g.record.NeverCurrent {
		r := id.Replica(g.lead)
		g.emit(api.Event{Kind: api.EventLeaderChanged, Replica: r, Node: g.state.Members[r], Joined: !isChange})
	}
	l.found(g.now)
	l.noteQuorum(g)
}

// noteQuorum notes that a leader is heard.
func (l *leaderContact) noteQuorum(g *Replica) {
	if g.quorumLost {
		g.quorumLost, g.statusDirty = false, true
		r := id.Replica(g.lead)
		g.emit(api.Event{Kind: api.EventQuorumRegained, Replica: r, Node: g.state.Members[r]})
	}
}

// watchQuorum is called with every tick.
func (l *leaderContact) watchQuorum(g *Replica) {
	if g.lead != raft.None && !l.unheardByLearner(g) {
		l.noteQuorum(g) // a learner's may be the leader of before, which is no change to raft
		return
	}
	since := l.lostAt
	if g.quorumLost || g.state.Deleted || since.IsZero() || g.now.Sub(since) < quorumLostAfter*g.election() {
		return
	}
	g.quorumLost, g.statusDirty = true, true
	g.emit(api.Event{Kind: api.EventQuorumLost})
}

// tellQuorum tells the subscriptions whether the replica has ceased to follow a quorum. One that has stopped,
// or is stalled by a full disk, does not look for a leader, and misses changes all the same.
func (ss *sessions) tellQuorum(g *Replica) {
	since := g.leaderContact.lostAt
	stalled := g.health.IsStalled() && !since.IsZero() && g.now.Sub(since) >= quorumLostAfter*g.election()
	if lost := g.quorumLost || g.health.HasFailed() || stalled; lost != g.noQuorum {
		g.noQuorum = lost
		for _, sub := range ss.subs {
			sub.port.NoteQuorum(lost)
		}
	}
}
