package peers

import (
	"slices"
	"time"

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
	o, _ := v.Recorded(node)
	return o.Name != "" && v.IsDisplaced(node)
}

// IsDisplaced is IsSucceeded, also if neither node has a name. That is enough for advice or a copy, but not for moving a vote.
func (v *View) IsDisplaced(node id.Node) bool {
	_, found := v.Successor(node)
	return found
}

// Successor implements api.Directory. It returns the node that has displaced one.
func (v *View) Successor(down id.Node) (_ id.Node, found bool) {
	o, recorded := v.Recorded(down)
	if !recorded || o.Alive || v.Gossip() == nil {
		return id.Node{}, false
	}
	next, inUse := v.liveAt(o.Transport)
	isSameMachine := inUse && roster.HasTakenAddress(next, o) && next.Name == o.Name
	if !isSameMachine || !MayVote(next) {
		return id.Node{}, false
	}
	return next.ID, true
}

// SkipsReplaceAfter implements api.Directory.
//
// A successor may be an empty directory that stands in for a late volume, and its votes vanish when the volume returns.
// A group survives that for one vote. A stand-in whose volume is back holds nothing to wait for.
func (v *View) SkipsReplaceAfter(node id.Node, voters []id.Node) bool {
	if !v.IsSucceeded(node) {
		return false
	}
	o, _ := v.Recorded(node)
	next, _ := v.liveAt(o.Transport)
	return roster.WasStandIn(o, next, v.ReplaceAfter) || !v.swaps().Delays(o, voters)
}

func (v *View) swaps() roster.Swaps {
	return v.Roster.Swaps(v.Gossip().Nodes(), time.Now(), v.ReplaceAfter)
}

// IsPredecessor reports whether another node has run under this node's name and address.
func (v *View) IsPredecessor(node id.Node) bool {
	self, _ := v.Known(v.Self)
	o, _ := v.Recorded(node)
	return roster.SharesMachine(self, o)
}

// DelayedPredecessors returns the nodes that this one has displaced, and whose replicas may have to wait for ReplaceAfter.
func (v *View) DelayedPredecessors() (nodes []id.Node) {
	self, _ := v.Known(v.Self)
	if self.Name != "" && !v.swaps().HasOther(self) {
		return nil
	}
	for _, o := range v.Listed() {
		isDisplaced := !o.Left && v.IsPredecessor(o.ID) && v.IsDisplaced(o.ID)
		skipsWait := self.Name != "" && roster.WasStandIn(o, self, v.ReplaceAfter)
		if isDisplaced && !skipsWait {
			nodes = append(nodes, o.ID)
		}
	}
	return nodes
}

// Listed is Expected without the nodes whose successors have taken over all their replicas. An operator has nothing to
// do about those.
func (v *View) Listed() []gossip.Node {
	nodes := v.Expected()
	unused := v.Roster.WrittenOff(nodes)
	return slices.DeleteFunc(nodes, func(o gossip.Node) bool { return slices.Contains(unused, o.ID) && v.IsSucceeded(o.ID) })
}
