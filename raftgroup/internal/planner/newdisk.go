package planner

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// findNewDisks returns the nodes that run in the place of a member that is down, but not yet lost.
func (v *View) findNewDisks() (nodes []id.Node) {
	if v.NewDisk == nil {
		return nil
	}
	for r, node := range v.Members {
		if _, live := v.where[node]; live || v.Lost[r] {
			continue
		}
		if next, found := v.NewDisk(node); found {
			nodes = append(nodes, next)
		}
	}
	slices.SortFunc(nodes, id.Node.Compare)
	return nodes
}

// copyToNewDisks asks each new disk for a learner. The old disk keeps its vote until it is lost, because it may only be
// mounted late. The copy must not wait as long: it may be the only one in a site that has to be promoted.
func (v *View) copyToNewDisks(d *Decision) {
	for _, node := range v.newDisks {
		_, allowed := v.rank[node]
		hasCopy := v.learnerOn(node) != 0 || slices.Contains(v.nodesOf(v.Voters), node)
		if allowed && !hasCopy && !slices.Contains(d.Place, node) {
			d.Place = append(d.Place, node)
		}
	}
}
