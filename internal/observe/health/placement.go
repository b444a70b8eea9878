package health

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func (f *Facts) placementConditions() []Condition {
	return misplaced(func(yield func(*api.GroupStatus) bool) {
		for _, g := range f.Groups {
			if g.Group.Structure == catalog.ID { // its leader keeps it small on purpose
				g = new(*g)
				g.Options.Voters = uint32(f.Preference.Placement(catalog.ID, g.Options).SafestVoters(catalog.ID, f.Voters))
			}
			if !yield(g) {
				return
			}
		}
	}, f.Voters)
}

// misplaced returns at most one condition of each kind, however many groups it affects.
func misplaced(groups iter.Seq[*api.GroupStatus], nodes []placement.Node) (found []Condition) {
	var blocked, unmatched []*api.GroupStatus
	names := peers.DataCenters(nodes)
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
			Kind: condition.GrowthBlocked, Severity: condition.Warning,
			Cause: fmt.Errorf("%w: %s voters although enough nodes are alive; %s: %s",
				fault.ErrUnderReplicated, english.Plural(len(blocked), "structure led here lacks", "structures led here lack"), g.Group.Structure, cmp.Or(g.Waits, "no reason is known yet")),
			Remedy: "check the conditions, free disk space and connections of the other nodes",
		})
	}
	if len(unmatched) > 0 {
		g := unmatched[0]
		found = append(found, Condition{
			Kind: condition.UnknownDataCenter, Severity: condition.Warning,
			Cause: fmt.Errorf("%w: %s a data center without a live voting node; %s names %q, and the data centers are %q",
				catalog.ErrNoNodes, english.Plural(len(unmatched), "structure led here names", "structures led here name"),
				g.Group.Structure, unknownDataCenters(g.Options, names), names),
			Remedy: "start or undrain a node there, or correct the name with AlterDataStructure, or for the catalog with copycat primary",
		})
	}
	return found
}

// couldGrow reports whether there are nodes for more voters. Beyond three voters, waiting for newcomers is no fault.
func couldGrow(g *api.GroupStatus, nodes []placement.Node) bool {
	opt, usable := g.Options.Placement(), 0
	if len(g.Voters) >= opt.Voters {
		return false
	}
	for _, o := range nodes {
		if opt.Allows(o.DataCenter) && (!o.Newcomer || len(g.Voters) < peers.FirstVoters) {
			usable++
		}
	}
	return len(g.Voters) < placement.VoterTarget(usable, opt.Voters)
}

// unknownDataCenters returns the names in the options that match none of known.
func unknownDataCenters(opt api.Options, known []string) (unknown []string) {
	named := opt.PinnedDataCenters
	if len(named) == 0 && opt.PreferredDataCenter != "" { // with pins, it is one of them
		named = []string{opt.PreferredDataCenter}
	}
	for _, name := range slices.Concat(named, opt.VoterDataCenters) {
		if isIt := func(k string) bool { return placement.SameDataCenter(name, k) }; !slices.ContainsFunc(known, isIt) && !slices.ContainsFunc(unknown, isIt) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

func (f *Facts) catalogConditions() []Condition {
	if !f.NoCatalog {
		return nil
	}
	c := Condition{
		Kind: condition.NoCatalog, Severity: condition.Critical,
		Cause:  fmt.Errorf("%w: no live node has a replica of it", catalog.ErrCatalogUnavailable),
		Remedy: "start or reconnect the catalog's voters; if all their disks are lost, restore a backup or start a new cluster",
	}
	refusesPeer := slices.ContainsFunc(f.GossipConflicts, func(c gossip.Conflict) bool { return c.Kind == gossip.SameAddress })
	if f.Unlisted > 0 || !f.UndialedBy.IsZero() || refusesPeer { // an incomplete directory is no evidence of a loss
		c.Cause = fmt.Errorf("%w: this node has not learned which of the other nodes hold it", catalog.ErrCatalogUnavailable)
		c.Remedy = fmt.Sprintf("check that the other nodes run, that they reach this node's gossip at %s, and that this node reaches each at its Hostname", f.self().Address)
	}
	return []Condition{c}
}

func (f *Facts) duplicateStructureConditions() (found []Condition) {
	for g, recorded := range f.Duplicates {
		found = append(found, Condition{
			Kind: condition.DuplicateStructure, Severity: condition.Critical, Structure: g.Structure,
			Cause:  fmt.Errorf("%w: incarnation %s is led here, and the catalog has %s", api.ErrOtherLife, g.Incarnation, recorded),
			Remedy: "stop writing here and save the data you need, then remove this incarnation's replicas with copycat purge -used",
		})
	}
	return found
}
