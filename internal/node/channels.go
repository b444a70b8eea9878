package node

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/structure/channels"
	"github.com/copycat-replication/copycat/raftgroup"
)

// proposalLimit is how long a node that stops waits for the changes that are pending.
const proposalLimit = 2 * time.Second

// ServeChannels runs the channels of a subscription until it ends. Shutdown waits for them.
func (n *Node) ServeChannels(s id.Structure, local *channels.Copy, sub *raftgroup.Subscription) (*channels.Handle, error) {
	return n.channels.Start(channels.Config{Structure: s, Node: n.ctx, Log: n.log, Explain: n.Explain}, local, sub)
}

// awaitProposals lets the changes that were sent commit, in the structures that have a quorum.
func (n *Node) awaitProposals(ctx context.Context, probe *quorumProbe) {
	if !n.wired.Load() || n.farewells.skipped.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, proposalLimit)
	defer cancel()
	n.host.AwaitProposals(ctx, probe.wait)
}
