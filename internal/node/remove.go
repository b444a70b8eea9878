package node

import (
	"context"

	"github.com/copycat-replication/copycat/internal/node/cluster/removal"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// RemoveNode implements copycat.RemoveNode and copycat.RemoveFormerNode.
func (n *Node) RemoveNode(ctx context.Context, nameOrID string, meant removal.Meaning) error {
	if n.Closed() {
		return api.ErrClosed
	}
	ctx, cancel := n.Within(ctx)
	defer cancel()
	return n.Explain(n.removal.ResolveAndRemove(ctx, nameOrID, meant))
}
