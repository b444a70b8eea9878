package health

import (
	"errors"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// upgradeAgainRemedy is for a node that was rolled back after a structure had reached a higher feature level.
const upgradeAgainRemedy = "upgrade the node again: its release is too old for the structure's feature level; its data is intact"

// isTooNew reports whether this node's replica has met data of a later release.
func isTooNew(g *api.GroupStatus) bool { return errors.Is(g.LastError, raftgroup.ErrNewerFormat) }

// isOutdatedVoter reports whether a node votes in a group, and runs a release below the group's feature level.
func isOutdatedVoter(o gossip.Node, g *api.GroupStatus) bool {
	isOutdated := o.Alive && o.Version != 0 && o.Version-1 < g.FeatureLevel // Version is the level plus one, or 0 if it is unknown
	return isOutdated && slices.Contains(slices.Collect(maps.Values(g.Voters)), o.ID)
}

// isRolledBack reports whether a peer's release is too old for a group in which it votes.
func (f *Facts) isRolledBack(peer string) bool {
	i := slices.IndexFunc(f.Nodes, func(o gossip.Node) bool { return o.ID.String() == peer })
	return i >= 0 && slices.ContainsFunc(f.Groups, func(g *api.GroupStatus) bool { return isOutdatedVoter(f.Nodes[i], g) })
}
