package planner

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// Move asks to even out load between two nodes of a data center. If To already votes, leadership is
// transferred. Otherwise To takes over the vote of From.
type Move struct{ From, To id.Node }

// move takes the next step of View.Move. Any other work of the group takes precedence.
func (v *View) move(d *Decision) {
	if v.Move == (Move{}) || !d.Settled() || !v.allowsMove() {
		return
	}
	now := v.nodesOf(v.Voters)
	from, to := slices.Index(now, v.Move.From), slices.Index(now, v.Move.To)
	switch {
	case from < 0:
	case to >= 0 && v.Voters[from] == v.Self:
		d.Moving, d.Pending = true, true
		if v.CaughtUp[v.Voters[to]] {
			d.Transfer, d.Why = v.Voters[to], "balancing leaders"
		}
	case to < 0 && len(v.Voters) == wishedVoters(v.Options):
		then := slices.Clone(now)
		if then[from] = v.Move.To; !placement.Better(then, now, v.usable) {
			v.moveVoter(d, from)
		}
	}
}

// allowsMove reports whether all voters are healthy and the target can take a replica.
func (v *View) allowsMove() bool {
	allowed := func(n id.Node) bool { _, ok := v.rank[n]; return ok }
	unhealthy := func(r id.Replica) bool { return !allowed(v.Members[r]) || v.Lost[r] || v.Silent[r] || v.Behind[r] }
	return !slices.ContainsFunc(v.Voters, unhealthy) && allowed(v.Move.To) && !v.takesNone(v.Move.To) &&
		!slices.Contains(v.Degraded, v.Move.To) && v.where[v.Move.From].DataCenter == v.where[v.Move.To].DataCenter
}

// moveVoter gets a learner on the target, and swaps it for Voters[i] once it has caught up.
func (v *View) moveVoter(d *Decision, i int) {
	what := fmt.Sprintf("balancing: the voter on node %s moves to node %s", v.Move.From, v.Move.To)
	d.Moving, d.Pending, d.Waits = true, true, what
	if !v.haveCaughtUp(d, []id.Node{v.Move.To}) {
		return
	}
	old, next := v.Voters[i], slices.Clone(v.Voters)
	next[i] = v.learnerOn(v.Move.To)
	allCount := !slices.ContainsFunc(slices.Concat(v.Voters, next), func(r id.Replica) bool { return !v.counts(r) })
	if !allCount || !v.keepsStaying(next, false) || v.waitsForWrite(d, what, next) {
		return
	}
	d.replaceVoter(old, next[i], what)
	if v.InUse[v.Move.From] {
		d.Change[1] = SingleChange(raftpb.ConfChangeAddLearnerNode, old)
	}
	d.StayJoint = old == v.Self
}
