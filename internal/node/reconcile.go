package node

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
)

const (
	// contactLimit is how long a restart waits for its first peer, if their addresses drop packets.
	contactLimit = 2 * time.Second
	// reconcileLimit covers a peer's probe of this node's former address, and the lookups.
	reconcileLimit = 4 * time.Second
)

// dropDeleted removes what was deleted while this node was down, before any caller can see it.
// A node that reaches no peer starts with what it has.
func (n *Node) dropDeleted() {
	if len(n.host.Groups()) == 0 {
		return
	}
	contacting, cancel := context.WithTimeout(n.ctx, contactLimit)
	defer cancel()
	n.peers.Gossip().AwaitContact(contacting)
	ctx, cancel := context.WithTimeout(n.ctx, reconcileLimit)
	defer cancel()
	n.catalog.Reconcile(ctx, peers.IDs(n.peers.Contacts()))
}
