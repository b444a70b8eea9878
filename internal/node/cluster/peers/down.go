package peers

import (
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
)

// MarkDown makes placement and the search for replicas pass over a node that gossip still reports alive, until
// Unmark. When half of a cluster fails at once, gossip can take a minute to notice.
func (v *View) MarkDown(node id.Node) { v.down.Store(node, struct{}{}) }

// Unmark undoes MarkDown.
func (v *View) Unmark(node id.Node) { v.down.Delete(node) }

// MarkedDown lists the nodes that are marked.
func (v *View) MarkedDown() (nodes []id.Node) {
	for node := range v.down.Range {
		nodes = append(nodes, node.(id.Node))
	}
	return nodes
}

func (v *View) isMarkedDown(node id.Node) bool {
	_, marked := v.down.Load(node)
	return marked
}

// all returns the nodes that gossip knows, with the marked ones as not alive.
func (v *View) all() []gossip.Node {
	nodes := v.Gossip().Nodes()
	for i, o := range nodes {
		nodes[i].Alive = o.Alive && !v.isMarkedDown(o.ID)
	}
	return nodes
}
