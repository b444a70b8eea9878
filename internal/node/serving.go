package node

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/rpc"
)

// servingLimit is how long a node that stops waits for all its servers and call handlers together. It covers the
// commits that they have proposed, and a round trip to their callers.
const servingLimit = 2 * time.Second

// UntilExit is UntilShutdown for a server that answers other nodes from its subscriptions. Its context also ends
// when Leave is about to end those.
func (n *Node) UntilExit() (_ context.Context, done func()) {
	return n.servers.add(n.Within(context.Background()))
}

// stopServing lets other nodes' calls end with a known outcome: running handlers answer, and new calls are refused.
func (n *Node) stopServing(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, servingLimit)
	defer cancel()
	drained, called := n.services.Drain()
	n.servers.finish(ctx, servingLimit)
	select {
	case <-drained:
	case <-ctx.Done():
	}
	if !called {
		return
	}
	// Closing the transport fails the calls that are still in the network. Within a round trip, the callers have
	// their answers and have seen the servers go, and what they sent before has arrived and been refused.
	rpc.AskAll(ctx, 0, n.peers.Live(), func(ctx context.Context, peer gossip.Node) error { return rpc.Ping(ctx, n.transport, peer.ID) })
}
