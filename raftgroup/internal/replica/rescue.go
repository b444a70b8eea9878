package replica

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// presence is what the leader knows of the nodes while one shuts down, and otherwise nil.
func (g *Replica) presence() func(id.Node) api.Presence {
	if !g.host.Exits.Any(g.now) {
		return nil
	}
	return func(node id.Node) api.Presence { return g.host.Presence(node, g.now) }
}

// Need says whether a group needs a node that shuts down.
type Need int

// The answers to NeedsNode.
const (
	NeedNone    Need = iota // a majority stays, or this node has no vote and no wait would help
	NeedAnswers             // it depends on nodes that have not answered, or may be restarting
	NeedMoves               // votes have to move first
	NeedInVain              // the quorum is lost with this node, and no wait would help
)

// NeedsNode asks a replica on a node that shuts down whether its group would lose the quorum with that node. If so, it
// wakes the leader. A learner is asked too, because it may be about to get a vote.
type NeedsNode struct {
	Answers map[id.Node]api.Presence // a node without an entry may still answer
	Older   map[id.Node]bool         // their release does not know of such shutdowns
	// Awaited counts the voting nodes that have crashed, and may be restarting. It is 0 unless another node stops too,
	// so that a cluster that stops node by node does not wait for them.
	Awaited int
}

// Stays reports whether a node has answered that it stays.
func (ask NeedsNode) Stays(node id.Node) bool {
	presence, answered := ask.Answers[node]
	return answered && presence == api.Stays
}

func (ask NeedsNode) serve(g *Replica, reply func(Need, error)) {
	if !g.isRunning() || g.state.Deleted {
		reply(NeedNone, nil)
		return
	}
	need, leader := ask.judge(g), g.state.Members[id.Replica(g.lead)]
	switch {
	case need != NeedMoves:
	case g.isLeader():
		g.quietness.wakeUp(g, id.Node{})
	case ask.Answers[leader] == api.Down:
		g.quietness.wakeUp(g, leader)
	case ask.Older[leader]:
		need = NeedInVain
	case !leader.IsZero():
		g.quietness.wakeUp(g, id.Node{})
		g.tellReplica(id.Replica(g.lead), encodeQuiet(grouppb.Quiet_WAKE, 0, 0))
	}
	reply(need, nil)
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
	mayStay := func(node id.Node) bool { return ask.Answers[node] == api.Stays }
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
	case isQuorum(mayStay):
		return NeedAnswers
	}
	plan := g.leader.rebalancer.Plan(g.leader.view(g, g.host.LiveNodes()))
	plan.Presence = func(node id.Node) api.Presence { return ask.Answers[node] }
	switch {
	case !plan.CanRescue():
		return ask.judgeWithoutMoves(g)
	case !ask.isEnough(plan):
		return NeedAnswers
	}
	return NeedMoves
}

// judgeWithoutMoves is for a group that has no majority that stays, and cannot move its votes now.
func (ask NeedsNode) judgeWithoutMoves(g *Replica) Need {
	staying := 0
	for _, n := range g.host.LiveNodes() {
		if ask.Answers[n.ID] == api.Stays && !n.NonVoting { // or has not answered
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

// isEnough reports whether the nodes that have answered could keep the quorum. Without that check, a cluster that stops
// at once would begin to move votes to the nodes that answer last.
func (ask NeedsNode) isEnough(plan *planner.View) bool {
	plan.Presence = func(node id.Node) api.Presence {
		if presence, answered := ask.Answers[node]; answered {
			return presence
		}
		return api.Stops
	}
	return plan.CanRescue()
}
