package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// farewellTime bounds how long the last word to the other nodes may take: they
// find out by themselves that the node is gone.
const farewellTime = 5 * time.Second

// Depart moves all replicas away and tells the other nodes. A *raftgroup.VacateError says what is left.
func (n *Node) Depart(ctx context.Context) error {
	ctx, cancel := n.Within(ctx)
	defer cancel()
	if n.Closed() {
		return fmt.Errorf("leave: %w", api.ErrClosed)
	}
	if !n.leaving.CompareAndSwap(false, true) {
		return fmt.Errorf("leave: %w", api.ErrLeaving)
	}
	if err := n.vacate(ctx); err != nil {
		n.leaving.Store(false)
		return err
	}
	n.log.Info("no replica is left here: leaving the cluster")
	farewell, end := context.WithTimeout(ctx, farewellTime)
	defer end()
	if err := n.peers.Gossip().Leave(farewell); err != nil {
		n.log.Warn("the others were not told", "error", err)
	}
	return nil
}

// vacate has all replicas of this node moved, or says which are left.
func (n *Node) vacate(ctx context.Context) error {
	g, h := n.peers.Gossip(), n.host
	heir := slices.ContainsFunc(n.peers.Live(), peers.MayVote)
	if !heir && len(h.Groups()) > 0 {
		return &raftgroup.VacateError{Left: h.Groups(), Err: fault.ErrNoOtherNode}
	}
	n.log.Info("leaving: the replicas here move to other nodes", "replicas", len(h.Groups()))
	n.settle(ctx)
	n.servers.finish(ctx, servingLimit)
	g.SetLeaving(true)
	err := h.Vacate(ctx)
	if err == nil {
		return nil
	}
	n.loops.reopen()
	g.SetLeaving(false)
	n.servers.reopen()
	return fmt.Errorf("leave: %w", err)
}

// OnExit has Shutdown and Leave call evict before they end the node's sessions. It must return in bounded time.
// No deadline cuts it short, because a lock would then pass on while its holder still relies on it.
func (n *Node) OnExit(evict func()) { n.evict.Store(&evict) }

// settle precedes the orderly end of the node's sessions.
func (n *Node) settle(ctx context.Context) {
	probe, stop := newQuorumProbe(ctx, n.host) // one for both waits, because it takes a second to notice an outage
	n.finishWork(ctx, probe)
	n.awaitProposals(ctx, probe)
	stop()
	if evict := n.evict.Load(); evict != nil {
		(*evict)()
	}
}
