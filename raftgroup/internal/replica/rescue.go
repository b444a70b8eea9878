package replica

import (
	"cmp"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
)

// describeExits adds what the leader knows of the nodes, while one shuts down.
func (g *Replica) describeExits(v *rebalance.View) {
	if !g.host.Exits.Any(g.now) {
		return
	}
	v.Presence = func(node id.Node) api.Presence { return g.host.Presence(node, g.now) }
	v.Insists = func(node id.Node) bool { return g.host.Exits.Insists(node, g.now) }
	v.ShutdownWaits = g.host.Exits.AnyWaits(g.now)
}

// Need says whether a group needs a node that shuts down.
type Need int

// The answers to NeedsNode.
const (
	NeedNone    Need = iota // a majority stays, or this node has no vote and no wait would help
	NeedAnswers             // it depends on nodes that have not answered, may be restarting, or wait for a copy
	NeedMoves               // votes have to move first, or a node that stays needs a copy
	NeedInVain              // the quorum is lost with this node, and no wait would help
)

// NeedsNode asks a replica on a node that shuts down whether its group would lose the quorum with that node. If so, it
// wakes the leader. A learner is asked too, because it may be about to get a vote.
type NeedsNode struct {
	Answers map[id.Node]api.Presence
	// Awaited counts the voting nodes that have crashed, and may be restarting. It is 0 unless another node stops too,
	// so that a cluster that stops node by node does not wait for them.
	Awaited int
}

// Stays reports whether a node has answered that it stays.
func (ask NeedsNode) Stays(node id.Node) bool { return ask.Answers[node] == api.Stays }

// mayStay reports whether a node stays, or has not answered yet.
func (ask NeedsNode) mayStay(node id.Node) bool {
	return ask.Stays(node) || ask.Answers[node] == api.Unanswered
}

func (ask NeedsNode) serve(g *Replica, reply func(Need, error)) {
	if !g.isRunning() || g.state.Deleted {
		reply(NeedNone, nil)
		return
	}
	need := ask.judge(g)
	if need == NeedMoves {
		ask.wakeLeader(g)
	}
	reply(need, nil)
}

func (ask NeedsNode) wakeLeader(g *Replica) {
	switch leader := g.state.Members[id.Replica(g.lead)]; {
	case g.isLeader():
		g.quietness.wakeUp(g, id.Node{})
	case ask.Answers[leader] == api.Down:
		g.quietness.wakeUp(g, leader)
	case !leader.IsZero():
		g.quietness.wakeUp(g, id.Node{})
		g.tellReplica(id.Replica(g.lead), encodeQuiet(grouppb.Quiet_WAKE, 0, 0))
	}
}

func (ask NeedsNode) judge(g *Replica) Need {
	voters, outgoing := g.state.Conf.GetVoters(), g.state.Conf.GetVotersOutgoing()
	isQuorum := func(counts func(id.Node) bool) bool {
		isMajority := func(of []uint64) bool {
			n := 0
			for _, r := range of {
				if counts(g.state.Members[id.Replica(r)]) {
					n++
				}
			}
			return len(of) == 0 || majority.Is(n, len(of))
		}
		return isMajority(voters) && isMajority(outgoing)
	}
	isUp := func(node id.Node) bool { return ask.Answers[node] != api.Down }
	// Voters that have not heard of the end of a joint change would still count on the old majority.
	matches := g.rn.matches()
	staysInformed := func(node id.Node) bool {
		r, _ := g.state.ReplicaOn(node)
		return ask.Stays(node) && (!g.isLeader() || matches[r] >= g.leader.pastJoint)
	}
	switch {
	case isQuorum(staysInformed):
		return NeedNone
	case len(voters) < planner.FewVoters, !isQuorum(isUp):
		return ask.judgeWithoutMoves(g)
	case grouplog.IsJoint(g.state.Conf), isQuorum(ask.Stays):
		return NeedMoves
	case isQuorum(ask.mayStay):
		return NeedAnswers
	}
	return ask.judgeRescue(g)
}

// judgeRescue is for a group that has a quorum now, but no majority that stays. A rescue begins only if the nodes that
// have answered are enough for it. Otherwise a cluster that stops at once would favor the nodes that answer last.
func (ask NeedsNode) judgeRescue(g *Replica) Need {
	plan := g.leader.rebalancer.RescuePlan(g.leader.view(g, g.host.LiveNodes()))
	prospect := func(ofUnanswered api.Presence) planner.Prospect {
		plan.Presence = func(node id.Node) api.Presence { return cmp.Or(ask.Answers[node], ofUnanswered) }
		return plan.Prospect()
	}
	hoped, certain := prospect(api.Stays), prospect(api.Stops)
	// Only the leader sees the copy arrive, and it stays the leader only while its voters run.
	leader := g.state.Members[id.Replica(g.lead)]
	leaderWaits := !g.isLeader() && ask.Answers[leader] == api.Stops && g.host.Exits.Waits(leader, g.now)
	isVoter := votes(g.state.Conf, uint64(g.self)) // no copy depends on a learner
	isCopying := isVoter && certain == planner.CopyInFlight
	switch {
	case certain == planner.CanVote:
		return NeedMoves
	case hoped > certain:
		return NeedAnswers
	case isVoter && certain == planner.CanCopy, isCopying && g.isLeader():
		return NeedMoves
	case isCopying && leaderWaits:
		return NeedAnswers
	}
	return ask.judgeWithoutMoves(g)
}

// judgeWithoutMoves is for a group that has no majority that stays, and cannot move its votes now.
func (ask NeedsNode) judgeWithoutMoves(g *Replica) Need {
	staying := 0
	for _, n := range g.host.LiveNodes() {
		if ask.mayStay(n.ID) && !n.NonVoting {
			staying++
		}
	}
	voters := len(g.state.Conf.GetVoters())
	returnWouldHelp := ask.Awaited > 0 && voters >= planner.FewVoters && majority.Is(staying+ask.Awaited, voters)
	switch {
	case returnWouldHelp && staying > 0:
		return NeedAnswers
	case votes(g.state.Conf, uint64(g.self)):
		return NeedInVain
	}
	return NeedNone
}
