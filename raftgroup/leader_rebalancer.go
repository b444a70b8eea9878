package raftgroup

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

const (
	// settledInterval is the pause between two looks at a membership with nothing to be done, where
	// clocks are slow: a look takes as long as a commit does. A death, a leave or new options are noticed
	// that much later at most. It is less than silenceTime, by which a look judges them.
	settledInterval = silenceTime / 2
	// silenceTime is how long a replica on a live node is silent before that node
	// is asked whether it has it: longer than an election.
	silenceTime = 5 * time.Second
	// leadElsewhereTime is for how long the lead could have been where an option wishes for it,
	// before it is handed over: a lead that swings is worse than one that stays.
	leadElsewhereTime = 30 * time.Second
	// maxMoveWait bounds how long a better spread must have been possible, where ReplaceAfter is hours for
	// maintenance. Meanwhile the group does not rest, and wishes for its lead and for fewer voters wait.
	maxMoveWait = 5 * time.Minute
	// transferRetry is the pause before leadership is handed over again.
	transferRetry = 5 * time.Second
	// spareTimeout is how long nobody must have been there for a leaving voter's place
	// before a group goes on with fewer than three, unless ReplaceAfter is shorter:
	// gossip finds a live node again within a second or two. Whoever leaves waits for it.
	spareTimeout = 5 * time.Second
	// idleFactor times Config.ReplaceAfter is how long a learner that nobody
	// needs stays: subscribers come back.
	idleFactor = 5
	// misplacedTime is how long a learner that nobody needs stays where the options
	// do not allow a replica: a subscription that waits for it opens its session
	// within that.
	misplacedTime = 30 * time.Second
)

// rebalancer brings a group's replicas to where they should be, one change at a time.
// What it holds is what the leader remembers between two looks at the membership. A new
// leader begins without any: each grace period is one leader's own.
type rebalancer struct {
	members            map[id.Replica]memberHealth // of those that are not well
	placements         map[id.Node]*placementRequest
	betterSince        time.Time // since when a better spread is possible; zero: it is not
	noSpareSince       time.Time // since when nobody can take a leaving voter's place, and few would be left; zero: it is not so
	unseenSince        time.Time // since when there has always been a learner whose node gossip does not see; zero: there is none
	soleVoter          soleVoterProbe
	repairing          bool      // a voter's grace period runs, or its replacement
	wished             uint32    // voters, at the last look
	jointSince         time.Time // since when a joint change is under way; zero: none is
	leadElsewhereSince time.Time // since when the lead could be where an option wishes for it, and is not; zero: it is not so
	settledAt          time.Time // when all members were last found active, and where they should be
	waits              string
	shownMissing       map[id.Replica]Missing // as shown; nobody changes it
}

// put is m[k] = v for a map that is made with its first entry: thousands of
// groups have leaders here, and most of their maps stay empty for good.
func put[M ~map[K]V, K comparable, V any](m *M, k K, v V) {
	if *m == nil {
		*m = make(M)
	}
	(*m)[k] = v
}

// liveNodes are the nodes that gossip sees, by their IDs, since the last tick: thousands of
// leaders ask for them every second. Nobody changes them.
func (h *Host) liveNodes() []Node {
	if known := h.nodes.Load(); known != nil {
		return *known
	}
	nodes := h.dir.Nodes()
	slices.SortFunc(nodes, func(a, b Node) int { return slices.Compare(a.ID[:], b.ID[:]) })
	for i := range nodes {
		if nodes[i].ID == h.cfg.Node && h.leaving.Load() {
			nodes[i].Leaving = true
		}
	}
	h.nodes.Store(&nodes)
	return nodes
}

// rebalance compares where the replicas are with where they should be, and does what
// follows from it.
func (b *rebalancer) rebalance(g *Group, nodes []Node) {
	if g.pause > 0 && g.now.Sub(b.settledAt) < settledInterval {
		return
	}
	if g.state.Options.Voters < b.wished {
		b.betterSince = time.Time{} // a move that has waited is no reason to lower the voters sooner
	}
	b.wished = g.state.Options.Voters
	v := b.view(g, nodes)
	b.detectLost(g, v)
	d := v.Decide()
	if d.Settled() && len(v.Active) == len(v.Members) {
		b.settledAt = g.now
	}
	if !v.Replaces() && len(d.Place) == 0 && !grouplog.IsJoint(g.state.Conf) {
		b.forgive(g)
	}
	inGrace := func(r id.Replica) bool { return !v.Lost[r] && !b.members[r].goneSince.IsZero() }
	b.repairing = v.Replaces() && !d.Settled() || slices.ContainsFunc(v.Voters, inGrace)
	if !d.Grows { // else nobody has looked; and a node that refuses is asked again before the wait is over
		trackSince(&b.betterSince, d.Better, g.now)
	}
	trackSince(&b.noSpareSince, d.NoSpare, g.now)
	b.soleVoter.want(g, d.Sole)
	trackSince(&b.leadElsewhereSince, d.LeadElsewhere, g.now)
	trackSince(&b.jointSince, grouplog.IsJoint(g.state.Conf), g.now)
	b.trackIdle(g, d.Surplus)
	if !grouplog.IsJoint(g.state.Conf) { // else nothing was derived
		b.showMissing(g, v)
	}
	if b.waits != d.Waits {
		b.waits, g.statusDirty = d.Waits, true
	}
	b.place(g, d.Place)
	switch {
	case g.leader.changePending(g.now):
		// Raft drops its leave of a joint change while the lead is handed over.
	case d.Transfer != 0:
		if g.now.Sub(g.leader.transferredAt) >= transferRetry {
			g.transferLead(d.Transfer, d.Why)
			b.leadElsewhereSince = g.now
		}
	case b.stuckJoint(g):
		// With the lead handed over, or for whatever reason, raft's own leave was
		// dropped, and it tries again only with the next entry, which may never come.
		g.log.Info("leaving a joint membership that has stayed")
		if err := g.proposeConf(&raftpb.ConfChangeV2{}, [16]byte{}); err != nil {
			g.log.Debug("joint membership not left, will try again", "error", err)
		}
	case len(d.Change) > 0:
		g.log.Info("changing the membership", "why", d.Why, "change", d.Change)
		cc := &raftpb.ConfChangeV2{Changes: d.Change}
		if err := g.proposeConf(cc, [16]byte{}); err != nil {
			g.log.Debug("membership change not proposed, will try again", "error", err)
		}
	}
}

// removeNext looks again when a learner has been removed. Learners come as fast as the group commits,
// and hundreds may go at once: one for each of the leader's looks would be too few.
func (b *rebalancer) removeNext(g *Group) {
	if g.isLeader() && !g.state.Deleted {
		b.rebalance(g, g.host.liveNodes())
	}
}

// trackSince notes since when something is so.
func trackSince(since *time.Time, so bool, now time.Time) {
	switch {
	case !so:
		*since = time.Time{}
	case since.IsZero():
		*since = now
	}
}

// soleVoterProbe has a replica write an entry before it becomes the only voter: where nothing is
// written, nothing else shows that its disk hangs, and the change could be neither ended nor undone.
type soleVoterProbe struct {
	replica  id.Replica
	behind   uint64    // it has to have an entry behind this one
	wantedAt time.Time // when the change last waited for it, or was due
}

// isFor reports whether the probe is one of that replica, and for the change that is due now.
func (p *soleVoterProbe) isFor(g *Group, r id.Replica) bool {
	return p.replica == r && g.now.Sub(p.wantedAt) < silenceTime
}

// isAnswered reports whether a replica, which has the log up to match, has written the probe. Until
// it has, the probe does not get old: on a slow disk each new one would.
func (p *soleVoterProbe) isAnswered(g *Group, r id.Replica, match uint64) bool {
	if p.replica == r && match <= p.behind {
		p.wantedAt = g.now
	}
	return p.isFor(g, r) && match > p.behind
}

// want begins to probe a replica, or goes on; 0: none.
func (p *soleVoterProbe) want(g *Group, r id.Replica) {
	if r == 0 {
		return
	}
	if !p.isFor(g, r) {
		p.replica, p.behind = r, g.lastIndex
	}
	p.wantedAt = g.now
	if g.lastIndex == p.behind {
		g.proposeEmpty()
	}
}

// proposeEmpty proposes an entry for the sake of its being written. Who needs one tries again.
func (g *Group) proposeEmpty() {
	if err := g.rn.Propose(nil); err != nil {
		g.log.Debug("empty entry not proposed, will try again", "error", err)
	}
}

// stuckJoint reports whether a joint change has been under way for longer than
// the leave, which raft proposes by itself, takes.
func (b *rebalancer) stuckJoint(g *Group) bool {
	return !b.jointSince.IsZero() && g.now.Sub(b.jointSince) >= changeRetry && g.rn.BasicStatus().LeadTransferee == raft.None
}

// view gathers what the planner decides by.
func (b *rebalancer) view(g *Group, nodes []Node) *planner.View {
	st := g.state
	v := &planner.View{
		Structure: st.Group.Structure, Self: g.self, Conf: st.Conf, Members: st.Members, Options: st.Options, Nodes: make([]planner.Node, len(nodes)),
		Active: map[id.Replica]bool{g.self: true}, CaughtUp: map[id.Replica]bool{g.self: true}, // the others mostly stay nil
		MayMove:           !b.betterSince.IsZero() && g.now.Sub(b.betterSince) >= min(g.host.cfg.ReplaceAfter, maxMoveWait),
		LeadElsewhereLong: !b.leadElsewhereSince.IsZero() && g.now.Sub(b.leadElsewhereSince) >= leadElsewhereTime,
		NoSpareLong:       !b.noSpareSince.IsZero() && g.now.Sub(b.noSpareSince) >= min(g.host.cfg.ReplaceAfter, spareTimeout),
	}
	for i, n := range nodes {
		v.Nodes[i] = planner.Node{ID: n.ID, DataCenter: n.DataCenter, Rack: n.Rack, Capacity: n.Capacity, Leaving: n.Leaving, NonVoting: n.NonVoting, Newcomer: n.Newcomer}
	}
	commit := g.rn.BasicStatus().GetCommit()
	g.rn.WithProgress(func(rid uint64, _ raft.ProgressType, pr tracker.Progress) {
		r := id.Replica(rid)
		active := g.isActive(r, &pr)
		b.trackProgress(g, r, &pr, (active || r == g.self) && hasLog(g, &pr), commit) // first: the last look may be seconds ago
		if active {
			v.Active[r] = true
			v.CaughtUp[r] = v.CaughtUp[r] || g.leader.hasCaughtUp(g, r, &pr)
		}
		if b.soleVoter.isAnswered(g, r, pr.Match) {
			put(&v.HasWritten, r, true)
		}
	})
	replaceAfter := g.host.cfg.ReplaceAfter
	for r, m := range b.members {
		learner := slices.Contains(st.Conf.GetLearners(), uint64(r))
		long := func(since time.Time, limit time.Duration) bool { return !since.IsZero() && g.now.Sub(since) >= limit }
		unheard := !v.Active[r] && long(m.silentSince, replaceAfter)
		mark := func(in *map[id.Replica]bool, so bool) {
			if so {
				put(in, r, true)
			}
		}
		mark(&v.Removed, !m.goneSince.IsZero() && g.host.cfg.Removed != nil && g.host.cfg.Removed(st.Members[r]))
		mark(&v.Stopped, m.stopped)
		mark(&v.Silent, !v.Active[r] && long(m.silentSince, silenceTime))
		mark(&v.Behind, !learner && long(m.since, silenceTime))
		mark(&v.Unreachable, !learner && unheard)
		mark(&v.Stuck, learner && (unheard || m.isStuck(g.now)))
		mark(&v.Unserved, learner && m.unserved && m.isStuck(g.now))
		mark(&v.UnseenLong, m.unseen && long(b.unseenSince, replaceAfter))
		mark(&v.Unneeded, !m.idleSince.IsZero() && g.now.Sub(m.idleSince)/idleFactor >= replaceAfter) // of which five may be more than a Duration holds
		mark(&v.Misplaced, long(m.idleSince, misplacedTime))
	}
	for node, p := range b.placements {
		put(&v.Avoided, node, g.now.Before(p.avoidUntil))
		put(&v.Refusals, node, p.why)
		atIt := p.avoidUntil.IsZero() && p.failures == 0 && g.isGettingReplica(node)
		if r, has := st.ReplicaOn(node); (!has || b.members[r].absent) && !atIt && p.cooldowns >= maxCooldowns {
			put(&v.GivenUp, node, p.cooldowns)
		}
	}
	if v.Internal = g.onlyFollowed(); !v.Internal {
		for _, s := range st.Sessions.Live {
			put(&v.InUse, s.Node, true)
		}
	}
	return v
}

// onlyFollowed reports whether all who subscribe here take a replica as it comes:
// the catalog's group is such a one, on all its nodes. What nodes have a replica
// for no other reason than that they once had a voter, would keep a learner.
func (g *Group) onlyFollowed() bool {
	return len(g.subs) > 0 && !slices.ContainsFunc(g.subs, func(s *Subscription) bool { return !s.cfg.Passive })
}

// trackIdle counts for how long learners have not been needed.
func (b *rebalancer) trackIdle(g *Group, surplus []id.Replica) {
	for r := range g.state.Members {
		m := b.members[r]
		trackSince(&m.idleSince, slices.Contains(surplus, r), g.now)
		b.note(r, m)
	}
}

// transferLead hands over the lead. Raft takes no proposals meanwhile, and gives up after an
// election time-out; what is dropped is proposed again when the new leader is known.
func (g *Group) transferLead(to id.Replica, why string) {
	g.leader.transferredAt = g.now
	g.log.Info("handing over the lead", "to", uint64(to), "why", why)
	g.rn.TransferLeader(uint64(to))
}

// canRest reports whether nothing is to be done that time alone would bring up.
// A change of the nodes wakes the group. What the status shows is as of the last look:
// nobody looks again while the group rests.
func (b *rebalancer) canRest(g *Group, nodes []Node) bool {
	d := b.view(g, nodes).Decide()
	if b.waits != d.Waits || len(b.shownMissing) > 0 || !d.Settled() {
		return false
	}
	// What the next look would end: behind the rest it would seem to have lasted.
	b.forgive(g)
	trackSince(&b.betterSince, d.Better, g.now)
	trackSince(&b.leadElsewhereSince, d.LeadElsewhere, g.now)
	return true
}
