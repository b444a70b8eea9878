package health

import (
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// blameOtherCluster points the remedies to the other cluster, if this node's configured peers belong to one and no
// voting peer of its own cluster runs. A restore leaves that behind on each node that kept its data directory. The
// peers look stopped from there, but a recovery would only revive the cluster that the restore has replaced.
func (f *Facts) blameOtherCluster(found []Condition) []Condition {
	hasForeignPeer := slices.ContainsFunc(f.GossipConflicts, func(c gossip.Conflict) bool { return c.Kind == gossip.ForeignPeer })
	hasVotingPeer := slices.ContainsFunc(f.Peers, func(o gossip.Node) bool { return !o.NonVoting })
	missesVoter := slices.ContainsFunc(f.Expected, func(o gossip.Node) bool { return !o.Alive && !o.Left && !o.NonVoting })
	if !hasForeignPeer || hasVotingPeer || !missesVoter {
		return found
	}
	for i, c := range found {
		if c.Kind.FollowsFromOtherCluster() && c.Remedy != condition.PromoteRemedy {
			found[i].Remedy = condition.OtherClusterRemedy
		}
	}
	return found
}
