package planner

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// rescue acts while a node's shutdown waits, and the voters that stay are no majority. It does the first of these that
// is possible:
//
//  1. It swaps voters so that a majority stays, without making the group depend on a data center.
//  2. It plans swaps that do make the group depend on one. The heirs get their copies at once, and their votes only
//     when a member's node insists. Until then, the heirs may turn out to stop too, as in a stop of the whole cluster.
//  3. It gives one node that stays a copy, from which an operator could recover the group.
//
// The old voter becomes a learner, so it sees the change end, and keeps its copy if it only restarts.
func (v *View) rescue(d *Decision) bool {
	if !v.ShutdownWaits || v.Presence == nil {
		return false
	}
	lack := -v.stayingSlack(v.Voters)
	if lack <= 0 {
		return false
	}
	// A majority never needs the leader's own vote.
	search, mayMove := swapSearch{count: lack, keep: v.Self, mayDepend: v.isInsisted()}, true
	swaps := v.planSwaps(search)
	if len(swaps) == 0 && !search.mayDepend {
		search.mayDepend, mayMove = true, false
		swaps = v.planSwaps(search)
	}
	if len(swaps) == 0 {
		return v.copyToKeeper(d)
	}
	const why = "too few voters would be left after a shutdown"
	d.Waits, d.Pending, d.Rescues = why, true, true
	for _, s := range swaps {
		hasCopy := v.haveCaughtUp(d, []id.Node{s.heir}) // all heirs get copies at once, but one vote moves at a time
		if hasCopy && mayMove && d.Change == nil {
			v.swapIfSafe(d, s, why)
		}
	}
	return true
}

// swapIfSafe makes the heir's learner a voter, and the old voter a learner.
func (v *View) swapIfSafe(d *Decision, s swap, why string) {
	heir, next := v.learnerOn(s.heir), slices.Clone(v.Voters)
	next[slices.Index(next, s.old)] = heir
	if v.isSafe(next, true) {
		d.Change = []*raftpb.ConfChangeSingle{SingleChange(raftpb.ConfChangeAddNode, heir), SingleChange(raftpb.ConfChangeAddLearnerNode, s.old)}
		d.Why = why
	}
}

// isInsisted reports whether the node of some member has stopped holding back the last resort.
func (v *View) isInsisted() bool {
	for _, node := range v.Members {
		if v.Insists(node) {
			return true
		}
	}
	return false
}

// copyToKeeper asks for a copy on a node that stays, unless there is a complete one. It is not enough that a learner
// has caught up: no later leader would send it the last entries.
func (v *View) copyToKeeper(d *Decision) bool {
	keeper, needed := v.findKeeper()
	l := v.learnerOn(keeper)
	if !needed || v.Complete[l] {
		return false
	}
	if l == 0 {
		d.Place = append(d.Place, keeper)
	}
	d.Waits, d.Pending, d.Rescues = "no copy would be left after a shutdown", true, true
	return true
}

// findKeeper returns the node that should have a learner, if no voter stays.
func (v *View) findKeeper() (keeper id.Node, needed bool) {
	if len(v.Voters) < FewVoters || slices.ContainsFunc(v.Voters, v.stays) {
		return id.Node{}, false
	}
	for _, n := range v.usable {
		if v.mayKeepCopy(n.ID) && (!needed || v.isBetterHeir(n.ID, keeper, nil)) {
			keeper, needed = n.ID, true
		}
	}
	return keeper, needed
}

// Prospect is what the nodes that stay can do for a group that lacks a majority on them.
type Prospect int

// From the least to the most.
const (
	NoProspect   Prospect = iota // they have a copy, or can take none
	CopyInFlight                 // one has a learner, which is not known to have every committed entry
	CanCopy                      // one could take the only copy that stays
	CanVote                      // they could make up a majority, with at least one that has no vote yet
)

// Prospect says what a rescue could achieve, also as a last resort. A follower may ask too. View.Presence must be set.
func (v *View) Prospect() Prospect {
	v.derive()
	if len(v.planSwaps(swapSearch{count: max(-v.stayingSlack(v.Voters), 1), mayDepend: true})) > 0 {
		return CanVote
	}
	keeper, needed := v.findKeeper()
	switch l := v.learnerOn(keeper); {
	case !needed || v.Complete[l]:
		return NoProspect
	case l != 0:
		return CopyInFlight
	}
	return CanCopy
}

func (v *View) stays(r id.Replica) bool { return v.Presence(v.Members[r]) == api.Stays }

// stayingSlack is by how many the voters that stay exceed a majority. It is negative if they are none.
func (v *View) stayingSlack(voters []id.Replica) int {
	slack := -majority.Of(len(voters))
	for _, r := range voters {
		slack += score(v.stays(r))
	}
	return slack
}

// keepsStaying reports whether a change leaves as many votes to spare on the nodes that stay. Otherwise a better spread
// would undo a rescue, perhaps in the last moment of a shutdown. If fewer voters are meant, a majority is enough.
func (v *View) keepsStaying(next []id.Replica, fewer bool) bool {
	if v.Presence == nil {
		return true
	}
	slack := v.stayingSlack(next)
	return slack >= v.stayingSlack(v.Voters) || fewer && slack >= 0
}
