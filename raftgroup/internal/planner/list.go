package planner

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// followList moves a vote to a listed data center that has fewer voters than the plan gives it. It comes after all
// other moves, and never costs any spread. Only a data center that has just returned waits, so one that keeps failing
// gets no vote and does not delay the others.
func (v *View) followList(d *Decision) bool {
	if len(v.listed) == 0 || d.Better || v.isOfTwoNodes() {
		return false
	}
	now := v.nodesOf(v.Voters)
	if !v.areUsable(now) {
		return false
	}
	var old id.Replica
	var target id.Node
	for _, node := range v.plan.Voters {
		if !v.lacksListedVote(node, now) || slices.Contains(now, node) {
			continue
		}
		donor, center := v.donorFor(node, now), v.where[node].DataCenter
		if donor == 0 {
			continue
		}
		d.Awaited = append(d.Awaited, center)
		if old == 0 && v.hasSteadyNode(center) {
			old, target = donor, node
		}
	}
	if len(d.Awaited) == 0 {
		return false
	}
	d.Pending = true
	if old == 0 {
		d.Waits = fmt.Sprintf("a vote moves to listed data center %s once that has been available for ReplaceAfter", d.Awaited[0])
		return false
	}
	needed := []id.Node{target}
	if v.isConfined() { // were a later move refused, the voters would go back
		needed = v.plannedArrivals(now, target)
	}
	d.Better = true
	v.moveVote(d, old, target, needed)
	return true
}

func (v *View) hasSteadyNode(center string) bool {
	return slices.ContainsFunc(v.usable, func(n placement.Node) bool { return n.DataCenter == center && v.IsSteady(n.ID) })
}

// keepListInOutage adapts the input of package placement, which ignores the list if the nodes are in exactly two data
// centers. That is right for a cluster of two, but not for a larger one of which only two are usable at present.
// In that case the result has a node for a third data center, and pins that keep all replicas off that node.
//
// Only the cluster's nodes show that there is a third data center. A name in the list may be stale.
func (v *View) keepListInOutage(nodes []placement.Node, opt placement.Options) ([]placement.Node, placement.Options) {
	if len(opt.VoterDataCenters) == 0 || v.Sites != nil {
		return nodes, opt
	}
	var usable []string
	for _, n := range nodes {
		if !slices.Contains(usable, n.DataCenter) {
			usable = append(usable, n.DataCenter)
		}
	}
	if len(usable) != 2 || !opt.Allows(usable[0]) || !opt.Allows(usable[1]) {
		return nodes, opt
	}
	for _, name := range v.VotingDataCenters() {
		if !slices.Contains(usable, name) {
			opt.PinnedDataCenters = usable
			return append(slices.Clone(nodes), placement.Node{DataCenter: name}), opt
		}
	}
	return nodes, opt
}

// isConfined reports whether the options put several voters into one data center on purpose.
func (v *View) isConfined() bool {
	return v.Options.DataCenters > 0 && int(v.Options.DataCenters) < wishedVoters(v.Options)
}

// lacksListedVote reports whether a node's data center is listed, and has fewer of the voters than the plan gives it.
func (v *View) lacksListedVote(node id.Node, voters []id.Node) bool {
	return v.listed[node] > 0 && v.beside(node, voters) < v.beside(node, v.plan.Voters)
}

// lackOfListed counts the plan's voters in the data centers that lack a listed vote.
func (v *View) lackOfListed(voters []id.Node) (lack int) {
	for _, node := range v.plan.Voters {
		lack += score(v.lacksListedVote(node, voters))
	}
	return lack
}

// donorFor returns the voter whose vote can move to a node at no cost in spread, or 0. Its data center has more
// voters than planned. The leader comes last, because it must first transfer the leadership.
func (v *View) donorFor(node id.Node, now []id.Node) (donor id.Replica) {
	for i, r := range v.Voters {
		if slices.Contains(v.plan.Voters, now[i]) || v.beside(now[i], now) <= v.beside(now[i], v.plan.Voters) {
			continue
		}
		then := slices.Clone(now)
		then[i] = node
		if placement.Better(then, now, v.usable) {
			continue
		}
		if donor == 0 || donor == v.Self || r != v.Self && v.listed[now[i]] < v.listed[v.Members[donor]] {
			donor = r
		}
	}
	return donor
}

// compareForList is positive if the list favors a for a new voter, of two nodes that give the same spread.
// The plan goes first, so that the preferred data center keeps its vote although it is not listed.
func (v *View) compareForList(a, b id.Node) int {
	if len(v.listed) == 0 {
		return 0
	}
	planned := func(n id.Node) int { return score(v.listed[n] > 0 || v.isPreferred(n)) * v.beside(n, v.plan.Voters) }
	return cmp.Or(cmp.Compare(planned(a), planned(b)), cmp.Compare(v.listed[a], v.listed[b]))
}

// keepsCopy reports whether a voter of a structure with a list becomes a learner when its vote moves, because its
// data center wants a learner or its node has a subscriber. A removed copy would be fetched again across the WAN.
func (v *View) keepsCopy(r id.Replica) bool {
	return len(v.listed) > 0 && (v.Options.LearnersPerDataCenter > 0 || v.InUse[v.Members[r]])
}

// unmetList says, for people, why a data center has no voter although one that is listed later, or not at all, has.
func (v *View) unmetList(now []id.Node) string {
	if len(v.Options.VoterDataCenters) == 0 || v.Sites != nil {
		return ""
	}
	// The preferred data center has its vote wherever it is listed.
	later := slices.DeleteFunc(slices.Clone(now), func(n id.Node) bool { return v.Options.PreferredDataCenter != "" && v.isPreferred(n) })
	for _, name := range v.Options.VoterDataCenters {
		isThere := func(n id.Node) bool { return placement.SameDataCenter(v.where[n].DataCenter, name) }
		later = slices.DeleteFunc(later, isThere)
		if len(later) > 0 && !slices.ContainsFunc(now, isThere) {
			return fmt.Sprintf("no voter in listed data center %s: %s", name, v.whyNoVoterIn(name))
		}
	}
	return ""
}

func (v *View) whyNoVoterIn(name string) string {
	there := slices.DeleteFunc(slices.Clone(v.usable), func(n placement.Node) bool {
		return !placement.SameDataCenter(n.DataCenter, name) || v.takesNone(n.ID)
	})
	switch {
	case !v.Options.Placement().Allows(name):
		return "it is not among the pinned ones"
	case len(there) == 0:
		return "no node there takes a replica" + v.refusalNote(name)
	case len(v.listed) == 0:
		return "the list has no effect with two data centers"
	case slices.ContainsFunc(there, func(n placement.Node) bool { return n.Newcomer }):
		return "a majority stays on established nodes until its nodes are older"
	}
	return "a voter there would worsen the spread"
}

// refusalNote says, for people, why an avoided node in a data center has not got a replica.
func (v *View) refusalNote(center string) string {
	for _, n := range v.Nodes {
		if why := v.Refusals[n.ID]; why != "" && v.Avoided[n.ID] && placement.SameDataCenter(n.DataCenter, center) {
			return fmt.Sprintf("; node %s was asked: %s", n.ID, why)
		}
	}
	return ""
}
