package replica

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
)

// Move asks the leader for a balancing move. The answer comes when the move has ended.
type Move planner.Move

func (ask Move) serve(g *Replica, reply func(rebalance.Moved, error)) {
	if err := g.requireLeader(); err != nil {
		reply(rebalance.Moved{}, err)
		return
	}
	g.leader.rebalancer.BeginMove(g.now, g.state, planner.Move(ask), func(m rebalance.Moved) { reply(m, nil) })
	g.quietness.offer = nil // its last agreement would quiesce the group
	g.quietness.wakeUp(g, id.Node{})
}

// operatorsTransfer is the context of a MsgTimeoutNow that an operator has asked for. The new leader then stays for
// its term, wherever the writes come from. Raft ignores it.
const operatorsTransfer = "operator"

// Transfer asks the leader to begin a leadership transfer, for an operator.
type Transfer struct{ To id.Node }

func (ask Transfer) serve(g *Replica, reply func(struct{}, error)) {
	if err := g.requireLeader(); err != nil {
		reply(struct{}{}, err)
		return
	}
	g.quietness.offer = nil
	g.quietness.wakeUp(g, id.Node{})
	r, _ := g.state.ReplicaOn(ask.To)
	v := g.leader.view(g, g.host.LiveNodes())
	var err error
	switch ready := func(p rebalance.Progress) bool { return p.Replica == r && !p.IsLearner && p.Current }; {
	case v.ChangePending || grouplog.IsJoint(g.state.Conf):
		err = fmt.Errorf("%w: a membership change is in flight", api.ErrBusy)
	case !slices.ContainsFunc(v.Progress, ready): // the group would take no proposals while it catches up
		err = fmt.Errorf("%w: the voter has not caught up", api.ErrBusy)
	case !v.Transferring:
		g.leader.transferLead(g, r, "an operator asks for it")
		g.leader.transferIsOperators = true
	}
	reply(struct{}{}, err)
}

// HandOver asks a leader whose node shuts down to begin or continue a leadership transfer. It answers whether one
// is still to be awaited.
type HandOver struct{}

func (HandOver) serve(g *Replica, reply func(bool, error)) {
	if !g.leadsNow() || g.state.Deleted {
		// A candidate has others' votes, so they would wait for an election timeout. It wins first, and then hands over.
		reply(g.mayStep() && g.role == raft.StateCandidate, nil)
		return
	}
	isAway := func(node id.Node) bool { return g.host.IsAway(node, g.now) }
	if to := g.rn.BasicStatus().LeadTransferee; to != raft.None && !isAway(g.state.Members[id.Replica(to)]) {
		reply(true, nil)
		return
	}
	v := g.leader.view(g, g.host.LiveNodes())
	v.Centers = dataCenters(v.Nodes, g.host.Node)
	to, possible := g.leader.rebalancer.SuccessorAtShutdown(v, isAway, g.host.Exits.HasAnswered)
	if to != 0 && !v.ChangePending { // Raft does not campaign with a membership change pending
		g.quietness.offer = nil
		g.quietness.wakeUp(g, id.Node{})
		g.leader.transferLead(g, to, "this node shuts down")
	}
	reply(possible, nil)
}

// IsInternal reports whether this is a replica of the catalog.
func (g *Replica) IsInternal() bool { return g.first.Load() }
