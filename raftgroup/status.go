package raftgroup

import (
	"iter"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Role is what a replica does in its group at present.
type Role string

// The roles of a replica.
const (
	RoleStarting         Role = "starting"             // it has made no step yet
	RolePrepared         Role = "prepared"             // the birth of its group is not decided
	RoleAwaitingSnapshot Role = "waiting for snapshot" // it cannot start without the file
	RoleLearner          Role = "learner"
	RoleFollower         Role = "follower"
	RoleCandidate        Role = "candidate"
	RoleLeader           Role = "leader"
	RoleStopped          Role = "stopped"   // it has failed
	RoleSetAside         Role = "set aside" // its log is damaged: it is kept, and not used
)

// GroupStatus is what a replica knows of itself and its group.
type GroupStatus struct {
	Group         id.Group
	Replica       id.Replica
	Role          Role
	IsLeader      bool
	Voter         bool
	Failed        bool
	Term          uint64
	Leader        id.Replica // 0: none known
	LeaderNode    id.Node
	Voters        map[id.Replica]id.Node
	Learners      map[id.Replica]id.Node
	Joint         bool
	Match         map[id.Replica]uint64  // at the leader: up to where each member has the log; else nil
	Missing       map[id.Replica]Missing // at the leader: of whom it does not hear
	Commit        uint64                 // raft index
	Applied       uint64                 // raft index
	Commits       uint64                 // N
	Snapshot      SnapshotRef
	Sessions      int
	EndedSessions int // that are remembered
	Subscriptions int
	Orphaned      bool // an earlier process of this node had a subscription, and this one has none yet
	DiskFull      bool
	Leaderless    bool // no leader is known, a learner has not heard of its leader for long, or the disk is full
	QuorumLost    bool // no leader has been known for several election time-outs
	Deleted       bool // the structure has ended; the replica waits to be removed
	Options       Options
	Quiet         bool      // it rests: nothing is to be done
	Clock         time.Time // leader's clock as of the last applied entry
	LastError     error
	SnapshotError error // why it lacks a snapshot that it has tried to fetch; nil: it does not
	// Waits says, at the leader and for people, why the membership is not as
	// wished. Empty: it is. On a node that leaves, it is what the leader has said.
	// See Host.Groups for what it says where no leader is known.
	Waits string
}

// publishStatus lets others see how the replica does: when something about its
// role or membership changed, and with a tick when the log has moved.
func (g *Group) publishStatus(ticked bool) {
	position := g.hardState.GetCommit() // which goes on alone while the disk hangs
	if g.state != nil {
		position += g.state.Index
	}
	if !g.statusDirty && !(ticked && position != g.shownAt) {
		return
	}
	g.statusDirty, g.shownAt = false, position
	g.first.Store(g.onlyFollowed())
	st := &GroupStatus{
		Group: g.key, Replica: g.self, Role: g.roleName(), IsLeader: g.isLeader(), Failed: g.failure != nil,
		Subscriptions: len(g.subs), DiskFull: g.diskFull, Quiet: g.quietness.quiet, QuorumLost: g.quorumLost, Leaderless: !g.leaderContact.lostAt.IsZero(), LastError: g.lastError,
		Waits: g.leader.rebalancer.waits, Missing: g.leader.rebalancer.shownMissing,
		Term: g.hardState.GetTerm(), // also of one that has stopped: see toldSnapshot
	}
	if st.Waits == "" && !st.IsLeader && g.host.leaving.Load() {
		st.Waits = g.leaveWaits
	}
	if g.state != nil {
		g.describeState(st)
	}
	if g.rn != nil && g.failure == nil {
		basic := g.rn.BasicStatus()
		st.Term, st.Commit, st.Leader = basic.GetTerm(), basic.GetCommit(), id.Replica(g.lead)
		if !g.leaderContact.lostAt.IsZero() && !g.diskFull {
			st.Leader = 0 // a learner's raft never forgets one that is gone
		}
		st.LeaderNode = g.state.Members[st.Leader]
		st.Match = g.progress()
	}
	was := g.status.Swap(st)
	g.host.news.Add(1)
	if was.Voter != st.Voter || was.IsLeader != st.IsLeader || was.Failed != st.Failed || was.Deleted != st.Deleted {
		g.host.hostedChanged() // not before: it is the status that is told
	}
}

// isMember reports whether the log, as far as it is applied here, lists this replica.
func (g *Group) isMember() bool {
	return g.state != nil && grouplog.InConf(g.state.Conf, uint64(g.self))
}

// votes reports whether a replica is a voter, or was before the change that is under way.
func (g *Group) votes(r uint64) bool {
	return slices.Contains(g.state.Conf.GetVoters(), r) || slices.Contains(g.state.Conf.GetVotersOutgoing(), r)
}

// describeState fills in what the applied state tells. Maps are shared where they are the same.
func (g *Group) describeState(st *GroupStatus) {
	st.Applied, st.Commits, st.Clock = g.state.Index, g.state.Commits, time.Unix(0, g.state.Clock)
	st.Deleted, st.Options = g.state.Deleted, g.state.Options
	st.Snapshot, st.Sessions, st.Joint = g.snaps.held, len(g.state.Sessions.Live), grouplog.IsJoint(g.state.Conf)
	st.SnapshotError = g.snaps.fetchError()
	st.EndedSessions = len(g.state.Sessions.Tombstones)
	st.Orphaned = g.state.Sessions.HasOlder(g.host.cfg.Node, g.host.cfg.incarnation())
	switch before := g.status.Load(); {
	case before.Voters != nil && g.shownConf == g.state.Conf:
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
	g.shownConf = g.state.Conf
	_, st.Voter = st.Voters[g.self]
}

// noMembers is shared by all that have none.
var noMembers = map[id.Replica]id.Node{}

// roleName tells the role of this replica.
func (g *Group) roleName() Role {
	switch {
	case g.failure != nil:
		return RoleStopped
	case g.awaitingSnapshot:
		return RoleAwaitingSnapshot
	case g.rn == nil:
		return RolePrepared
	case g.role == raft.StateLeader:
		return RoleLeader
	case g.role == raft.StateCandidate || g.role == raft.StatePreCandidate:
		return RoleCandidate
	case !slices.Contains(g.state.Conf.GetVoters(), uint64(g.self)):
		return RoleLearner
	}
	return RoleFollower
}

// Status returns what the replica last said of itself: some ticks old at most.
func (g *Group) Status() GroupStatus { return *g.status.Load() }

// Key names the group.
func (g *Group) Key() id.Group { return g.key }

// Groups returns the status of every replica on this node. Where no leader says
// why one waits, because none is known, or a node that leaves has not heard, Waits
// says that.
func (h *Host) Groups() []GroupStatus {
	var out []GroupStatus
	e := h.explainer()
	for st := range h.Statuses() {
		one := *st
		one.Waits = e.waits(st)
		out = append(out, one)
	}
	return out
}

// GroupStatus is what Groups returns of the replica that serves a structure here.
func (h *Host) GroupStatus(s id.Structure) (GroupStatus, bool) {
	g, here := h.Group(s)
	if !here {
		return GroupStatus{}, false
	}
	st := g.Status()
	e := h.explainer()
	st.Waits = e.waits(&st)
	return st, true
}

// News counts how often Statuses has begun to yield something else: while it stays
// what it was, nobody need look again. It is counted after the change.
func (h *Host) News() uint64 { return h.news.Load() }

// Statuses yields the status of every replica on this node, oldest first, of
// those that are here when it begins. What it yields is shared by all callers:
// nobody may change it, and a replica with news has another one. So ten thousand
// replicas can be looked through every second.
func (h *Host) Statuses() iter.Seq[*GroupStatus] {
	return func(yield func(*GroupStatus) bool) {
		for _, g := range h.replicas() {
			if !yield(g.status.Load()) {
				return
			}
		}
	}
}

// Troubles is what ails a host beside its replicas.
type Troubles struct {
	// LogWait is for how long the log has not answered, as far as it was asked: each call of Troubles asks.
	LogWait time.Duration
	// Waiting counts the structures whose subscriptions have no replica here.
	Waiting int
	// Broken counts those whose state machine has failed, and to which nobody has subscribed since.
	Broken int
	// SlowConsumers counts the warnings ErrSlowConsumer so far.
	SlowConsumers uint64
}

// Troubles tells them. It does not wait for the disk.
func (h *Host) Troubles() Troubles {
	asked := h.probeLog().at
	h.mu.Lock()
	defer h.mu.Unlock()
	t := Troubles{LogWait: h.cfg.Clock.Now().Sub(asked), Broken: len(h.broken), SlowConsumers: h.slowConsumers.Load()}
	for _, subs := range h.waiting {
		if slices.ContainsFunc(subs, func(s *Subscription) bool { return !s.cfg.Passive }) {
			t.Waiting++
		}
	}
	return t
}
