package liveness

import (
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// Disconnections knows the nodes whose last connection broke, or could not be made. Across a WAN, gossip lists such
// a node as alive for much longer. It is safe for concurrent use.
type Disconnections struct {
	mu    sync.Mutex
	nodes map[id.Node]bool
}

// Add records a failed connection.
func (d *Disconnections) Add(node id.Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.nodes[node] && len(d.nodes) >= maxProcesses {
		clear(d.nodes)
	}
	lazymap.Put(&d.nodes, node, true)
}

// Remove records a new connection.
func (d *Disconnections) Remove(node id.Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.nodes, node)
}

// Has reports whether no connection with a node has been made since one failed.
func (d *Disconnections) Has(node id.Node) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.nodes[node]
}
