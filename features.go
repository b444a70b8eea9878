package copycat

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// UpgradeError is ErrUpgradeRequired with the nodes that block a feature. Nodes lists the IDs of the
// structure's members that run an older version, and Unknown those that are down with no known version.
type UpgradeError = raftgroup.UpgradeError

// protocolVersion advertises this build's feature level in gossip. The first release, at level 0, sends 1.
const protocolVersion = 1 + raftgroup.FeatureLevel

// featureLevel returns the level that a node advertised last, also if it is down now.
func (n *node) featureLevel(node id.Node) (level uint32, known bool) {
	peer, ok := n.gossip.Load().Node(node)
	if !ok || peer.Version == 0 {
		return 0, false
	}
	return peer.Version - 1, true
}
