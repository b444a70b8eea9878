package copycat

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Conditions of the placement of structures that this node leads.
const (
	// ConditionGrowthBlocked: a structure has fewer voters than its options ask for, although
	// enough nodes are alive. The cause is ErrUnderReplicated.
	ConditionGrowthBlocked ConditionKind = "growth_blocked"
	// ConditionUnknownDataCenter: a structure is pinned to, or prefers, a data center without a
	// live voting node. The cause is ErrNoNodes.
	ConditionUnknownDataCenter ConditionKind = "unknown_data_center"
)

func (n *node) placementConditions() []Condition {
	return misplaced(n.host.Load().Statuses(), n.liveVoters())
}

// misplaced returns at most one condition of each kind, however many groups it affects.
func misplaced(groups iter.Seq[*raftgroup.GroupStatus], nodes []placement.Node) (found []Condition) {
	var blocked, unmatched []*raftgroup.GroupStatus
	names := dataCentersOf(nodes)
	for g := range groups {
		if !g.IsLeader || g.Deleted {
			continue
		}
		if couldGrow(g, nodes) {
			blocked = append(blocked, g)
		}
		if len(unknownDataCenters(g.Options, names)) > 0 {
			unmatched = append(unmatched, g)
		}
	}
	if len(blocked) > 0 {
		g := blocked[0]
		found = append(found, Condition{
			Kind: ConditionGrowthBlocked, Severity: SeverityWarning,
			Cause: fmt.Errorf("%w: %d structures led here lack voters although enough nodes are alive; %s: %s",
				ErrUnderReplicated, len(blocked), g.Group.Structure, cmp.Or(g.Waits, "no reason is known yet")),
			Remedy: "check the conditions, free disk space and connections of the other nodes",
		})
	}
	if len(unmatched) > 0 {
		g := unmatched[0]
		found = append(found, Condition{
			Kind: ConditionUnknownDataCenter, Severity: SeverityWarning,
			Cause: fmt.Errorf("%w: %d structures led here name a data center without a live voting node; %s names %q, and the data centers are %q",
				ErrNoNodes, len(unmatched), g.Group.Structure, unknownDataCenters(g.Options, names), names),
			Remedy: "start a node there, or correct the name with AlterDataStructure",
		})
	}
	return found
}

// couldGrow reports whether there are nodes for more voters. Beyond three voters, waiting for newcomers is no fault.
func couldGrow(g *raftgroup.GroupStatus, nodes []placement.Node) bool {
	opt, usable := g.Options.Placement(), 0
	if len(g.Voters) >= opt.Voters {
		return false
	}
	for _, o := range nodes {
		if opt.Allows(o.DataCenter) && (!o.Newcomer || len(g.Voters) < firstVoters) {
			usable++
		}
	}
	return len(g.Voters) < placement.VoterTarget(usable, opt.Voters)
}

// unknownDataCenters returns the names in the options that match none of known.
func unknownDataCenters(opt raftgroup.Options, known []string) []string {
	named := slices.Clone(opt.PinnedDataCenters)
	if len(named) == 0 && opt.PreferredDataCenter != "" { // with pins, it is one of them
		named = []string{opt.PreferredDataCenter}
	}
	return slices.DeleteFunc(named, func(name string) bool { return len(spellings(name, known)) > 0 })
}

func dataCentersOf(nodes []placement.Node) (names []string) {
	for _, o := range nodes {
		names = append(names, o.DataCenter)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
