package peers

import (
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/roster"
)

// IsSucceeded reports whether a node is down, and a live node that can take its votes runs in its place. That is what
// the loss of a pod's volume looks like. Nothing is recorded, so the answer changes back when the successor stops.
//
// The successor must have the node's name too. An address alone can pass between unrelated nodes that restart together.
// It need not be the younger of the two: a volume that was mounted late succeeds the empty one that stood in for it.
func (v *View) IsSucceeded(node id.Node) bool {
	o, recorded := v.Recorded(node)
	if !recorded || o.Alive || o.Name == "" || v.Gossip() == nil {
		return false
	}
	next, inUse := v.liveAt(o.Transport)
	return inUse && roster.HasTakenAddress(next, o) && next.Name == o.Name && MayVote(next)
}

// Listed is Expected without the nodes whose successors have taken over all their replicas. An operator has nothing to
// do about those.
func (v *View) Listed() []gossip.Node {
	nodes := v.Expected()
	unused := v.Roster.WrittenOff(nodes)
	return slices.DeleteFunc(nodes, func(o gossip.Node) bool { return slices.Contains(unused, o.ID) && v.IsSucceeded(o.ID) })
}
