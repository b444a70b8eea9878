package planner

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// pick returns the node that should get a voter beside those on keep: of those that were
// given up the least often, so that many which refuse do not keep all turns for themselves; in the
// data centers that the plan has, where the options limit them; where it
// spreads the voters most; in the first listed data center; where there is a replica already; as placement has it.
func (v *View) pick(keep []id.Node) (best id.Node, ok bool) {
	var spread placement.Spread
	for _, n := range v.usable {
		if _, allowed := v.rank[n.ID]; !allowed || slices.Contains(keep, n.ID) || v.takesNone(n.ID) {
			continue
		}
		s := placement.SpreadOf(append(slices.Clone(keep), n.ID), v.usable)
		if less := v.GivenUp[best] - v.GivenUp[n.ID]; !ok || less > 0 || less == 0 && v.prefer(n.ID, best, s, spread) {
			best, spread, ok = n.ID, s, true
		}
	}
	return best, ok
}

// avoidedNode returns a node that could take a voter beside those on keep, and is
// only left alone for a while because it did not get a replica when asked; one
// of which there is hope, if there is one.
func (v *View) avoidedNode(keep []id.Node) (found id.Node, ok bool) {
	for _, n := range v.Nodes {
		if !v.Avoided[n.ID] || n.Leaving || n.NonVoting || slices.Contains(keep, n.ID) || v.takesNone(n.ID) {
			continue
		}
		if v.Options.Placement().Allows(n.DataCenter) && (!ok || v.GivenUp[found] > 0) {
			found, ok = n.ID, true
		}
	}
	return found, ok
}

// takesNone reports whether no voter is to be had on a node. A member there has
// stopped: until its process is started again, which brings that one back, the node
// takes no other. Or the learner there does not hear this leader, although gossip
// sees the node, or does not come any further: a link may be cut for hours, a
// snapshot may not fit, and what waits for a voter does not.
func (v *View) takesNone(node id.Node) bool {
	for r, n := range v.Members {
		if n == node && (v.Stopped[r] || v.Stuck[r]) {
			return true
		}
	}
	return false
}

// unseen reports whether a learner is on a node that gossip does not see, and is
// not lost: where it is, and whether it comes back, only time tells. What might
// be there already is not placed anew meanwhile. One that raft hears of is never
// lost, and no voter is made where gossip sees no node: after as long it does not count.
func (v *View) unseen() bool {
	return slices.ContainsFunc(v.Conf.GetLearners(), func(l uint64) bool {
		_, live := v.where[v.Members[id.Replica(l)]]
		return !live && !v.Lost[id.Replica(l)] && !v.UnseenLong[id.Replica(l)]
	})
}

// prefer reports whether a voter is better placed on a than on b; sa and sb are the spreads
// that would come of it.
func (v *View) prefer(a, b id.Node, sa, sb placement.Spread) bool {
	return cmp.Or(
		cmp.Compare(v.confined(a), v.confined(b)),
		cmp.Compare(sa.Replicas, sb.Replicas),
		cmp.Compare(sb.PairsInDataCenter, sa.PairsInDataCenter),
		v.compareForMajority(a, b),
		sa.Compare(sb),
		v.compareForList(a, b),
		cmp.Compare(v.readiness(a), v.readiness(b)),
		cmp.Compare(among(v.plan.Voters, a), among(v.plan.Voters, b)),
		cmp.Compare(v.rank[b], v.rank[a]),
	) > 0
}

// confined is 1 in a data center that the plan has, where the options limit
// the number of data centers, and 1 anywhere if they do not.
func (v *View) confined(n id.Node) int {
	if !v.isConfined() {
		return 1
	}
	return score(v.beside(n, v.plan.Voters) > 0)
}

// score turns a criterion into a number for cmp.Compare.
func score(met bool) int {
	if met {
		return 1
	}
	return 0
}

func among(nodes []id.Node, n id.Node) int { return score(slices.Contains(nodes, n)) }

// improveSpread spreads the voters further where that is possible, over no more data centers
// than the options wish for, and with one where the leader should be, when all are well.
func (v *View) improveSpread(d *Decision) bool {
	now := v.nodesOf(v.Voters)
	// With two nodes, the only voter moves for nothing but a switch-over between two sites.
	hasPrimarySite := v.Sites != nil && v.Options.PreferredDataCenter != ""
	if v.isOfTwoNodes() && (!hasPrimarySite || v.isPreferred(now[0])) {
		return false
	}
	if !v.areUsable(now) {
		return false
	}
	old, node := v.bestMove(now, false)
	needed := []id.Node{node}
	if old == 0 && placement.Better(now, v.plan.Voters, v.usable) {
		// It takes other data centers, and the first move gains nothing. Were a later one refused, the voters would go back.
		old, node = v.bestMove(now, true)
		needed = v.plannedArrivals(now, node)
	}
	if old == 0 {
		return false
	}
	d.Better = true
	if !v.MayMove && (!v.MayRespread || !v.isExposed(now)) {
		return false
	}
	v.moveVote(d, old, node, needed)
	return true
}

// areUsable reports whether all the nodes may hold a voter. One that may not could be back soon, so nothing moves meanwhile.
func (v *View) areUsable(nodes []id.Node) bool {
	return !slices.ContainsFunc(nodes, func(n id.Node) bool { _, well := v.rank[n]; return !well })
}

// plannedArrivals returns node, and the plan's other nodes in the data centers that have fewer voters than planned.
func (v *View) plannedArrivals(now []id.Node, node id.Node) []id.Node {
	return slices.DeleteFunc(slices.Clone(v.plan.Voters), func(n id.Node) bool {
		return n != node && (slices.Contains(now, n) || v.beside(n, v.plan.Voters) <= v.beside(n, now))
	})
}

// moveVote takes the next step of moving a vote to a node. The vote moves once all needed nodes have caught up.
func (v *View) moveVote(d *Decision, old id.Replica, node id.Node, needed []id.Node) {
	what := fmt.Sprintf("the voter on node %s is better off on node %s", v.Members[old], node)
	d.Waits = what
	if !v.haveCaughtUp(d, needed) {
		return
	}
	l := v.learnerOn(node)
	next := append(slices.DeleteFunc(slices.Clone(v.Voters), func(r id.Replica) bool { return r == old }), l)
	switch {
	case !v.isSafe(next, false):
	case old == v.Self && len(v.Voters) > 1:
		d.Transfer, d.Why = v.successor(slices.DeleteFunc(slices.Clone(v.good), v.isDegraded)), what
	case old == v.Self && v.isDegraded(l): // the only voter leads
	case !v.waitsForWrite(d, what, next):
		d.replaceVoter(old, l, what)
		if v.isOfTwoNodes() || v.keepsCopy(old) { // of two nodes, the old voter has the only other copy
			d.Change[1] = SingleChange(raftpb.ConfChangeAddLearnerNode, old)
		}
		d.StayJoint = v.isOfTwoNodes() || old == v.Self
	}
}

// isOfTwoNodes reports, of a group that cannot grow, whether it has one voter only for lack of a third node.
func (v *View) isOfTwoNodes() bool { return len(v.Voters) == 1 && wishedVoters(v.Options) > 1 }

// haveCaughtUp reports whether each of the nodes has a learner that has caught up, and asks for those that are missing.
func (v *View) haveCaughtUp(d *Decision, nodes []id.Node) bool {
	all := true
	for _, n := range nodes {
		l := v.learnerOn(n)
		if l == 0 {
			d.Place = append(d.Place, n)
		}
		all = all && v.CaughtUp[l]
	}
	return all
}

// bestMove finds the move of one voter, towards the plan, that gains most. None gives a data center more
// voters than it has, or has in the plan: its loss is to cost no more on the way than at either end.
func (v *View) bestMove(now []id.Node, inferior bool) (old id.Replica, to id.Node) {
	best := now
	for _, r := range v.Voters {
		if slices.Contains(v.plan.Voters, v.Members[r]) {
			continue
		}
		for _, n := range v.plan.Voters {
			if slices.Contains(now, n) {
				continue
			}
			then := slices.Clone(now)
			then[slices.Index(then, v.Members[r])] = n
			if v.beside(n, then) > max(v.beside(n, now), v.beside(n, v.plan.Voters)) {
				continue
			}
			closer := cmp.Compare(v.distance(best, inferior), v.distance(then, inferior))
			better := cmp.Or(closer, placement.SpreadOf(then, v.usable).Compare(placement.SpreadOf(best, v.usable)))
			if better > 0 || better == 0 && old != 0 && v.lackOfListed(then) < v.lackOfListed(best) {
				best, old, to = then, r, n
			}
		}
	}
	return old, to
}

// beside counts the nodes that are in the data center of one.
func (v *View) beside(one id.Node, nodes []id.Node) (count int) {
	for _, n := range nodes {
		if v.where[n].DataCenter == v.where[one].DataCenter {
			count++
		}
	}
	return count
}

// distance says how far voters are from the data centers that the options wish for. Most counts
// that one is where the leader should be, and a majority if the plan has it there. Then, where they are in too many, or in some that allow for less spread
// than the plan's (inferior), it is the number of those that are in others than the plan's.
func (v *View) distance(voters []id.Node, inferior bool) (n int) {
	if v.Options.PreferredDataCenter != "" && !slices.ContainsFunc(voters, v.isPreferred) {
		n = len(voters)
	}
	if v.plansPreferredMajority() {
		n += v.lackOfMajority(voters)
	}
	if wish := int(v.Options.DataCenters); wish > 0 && (inferior || placement.SpreadOf(voters, v.usable).DataCenters > wish) {
		for _, node := range voters {
			n += 1 - v.confined(node)
		}
	}
	return n
}

// unmetWish says, for people, which data centers the options wish for in vain, of voters that have no better place.
func (v *View) unmetWish() string {
	now := v.nodesOf(v.Voters)
	spread, want := placement.SpreadOf(now, v.usable), v.Options.PreferredDataCenter
	switch {
	case spread.Replicas < len(now): // where one is, is not known at present
	case spread.DataCenters < min(int(v.Options.DataCenters), len(now)):
		return fmt.Sprintf("voters in %d of %d desired data centers: no node in another one takes a replica", spread.DataCenters, v.Options.DataCenters)
	case want != "" && !slices.ContainsFunc(now, v.isPreferred):
		return fmt.Sprintf("no voter in data center %s, where the leader is to be: no node there takes a replica%s", want, v.refusalNote(want))
	default:
		return v.unmetList(now)
	}
	return ""
}

// addLearners asks for the learners that the options wish for in each data center.
// One whose node rests counts: it is there.
func (v *View) addLearners(d *Decision) {
	per := v.Options.Placement().LearnersPerDataCenter
	if per <= 0 {
		return
	}
	have := make(map[string]int)
	taken := slices.Concat(v.nodesOf(v.Voters), d.Place)
	for _, n := range v.Nodes {
		if !n.Leaving && v.learnerOn(n.ID) != 0 {
			have[n.DataCenter]++
			taken = append(taken, n.ID)
		}
	}
	byRank := slices.Clone(v.usable)
	slices.SortFunc(byRank, func(a, b placement.Node) int {
		return cmp.Or(cmp.Compare(v.GivenUp[a.ID], v.GivenUp[b.ID]), cmp.Compare(among(v.plan.Learners, b.ID), among(v.plan.Learners, a.ID)), cmp.Compare(v.rank[a.ID], v.rank[b.ID]))
	})
	for _, n := range byRank {
		_, allowed := v.rank[n.ID]
		if allowed && have[n.DataCenter] < per && !slices.Contains(taken, n.ID) {
			if v.unseen() {
				d.Pending = true
				return
			}
			have[n.DataCenter]++
			d.Place = append(d.Place, n.ID)
		}
	}
}

// removeLeavingClients removes the learners of all clients that leave, in one change. Other removals go one at a time,
// because isLastCopy judges each learner as if the others stayed.
func (v *View) removeLeavingClients(d *Decision) {
	if d.Change != nil || d.Transfer != 0 {
		return
	}
	for _, l := range v.Conf.GetLearners() {
		if n := v.where[v.Members[id.Replica(l)]]; n.Leaving && n.IsClient() {
			d.Change = append(d.Change, SingleChange(raftpb.ConfChangeRemoveNode, id.Replica(l)))
			d.Why = "NonVoting nodes leave"
		}
	}
}

// removeLearners removes a learner that is gone, has to go, or that nobody needs. One
// where the options allow no replica stays for the subscriptions there, which
// would only get another one; that they are there, shows after a while. As long as
// the group is not as wished, one that could vote stays: where there are too few
// nodes for another odd number, it is a copy more, and the next voter.
func (v *View) removeLearners(d *Decision) {
	settled := d.Waits == "" && !d.Better && d.Change == nil && d.Transfer == 0
	v.removeLeavingClients(d)
	per := v.Options.Placement().LearnersPerDataCenter
	kept := make(map[string]int)
	for _, l := range v.Conf.GetLearners() {
		r := id.Replica(l)
		n, live := v.where[v.Members[r]]
		_, allowed := v.rank[n.ID]
		why := ""
		switch {
		case v.Lost[r] && v.isLastCopy(r):
		case v.Lost[r]:
			why = "it is gone"
		case v.Unserved[r]:
			why = "it has to begin anew, behind the snapshot"
		case live && n.Leaving:
			why = "its node leaves"
		case n.Drained && v.isLastCopy(r):
		case live && !allowed && !v.Avoided[n.ID]:
			if !v.InUse[n.ID] {
				d.Surplus = append(d.Surplus, r)
			}
			if v.Misplaced[r] {
				why = "it is not to be there"
			}
		case !settled || v.Silent[r] || v.InUse[n.ID]: // one that raft has just not heard of is idle all the same
		case slices.Contains(v.newDisks, n.ID):
		case kept[n.DataCenter] < per:
			kept[n.DataCenter]++
		case v.isLastCopy(r):
		default:
			d.Surplus = append(d.Surplus, r)
			if v.Unneeded[r] {
				why = "nobody needs it"
			}
		}
		if why != "" && d.Change == nil && d.Transfer == 0 {
			d.Change = []*raftpb.ConfChangeSingle{SingleChange(raftpb.ConfChangeRemoveNode, r)}
			d.Why = fmt.Sprintf("learner %d on node %s: %s", r, v.Members[r], why)
		}
	}
}
