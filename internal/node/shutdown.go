package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
)

const (
	// shutdownLimit bounds all waits of Shutdown together. It fits Kubernetes' default grace period of 30 s.
	shutdownLimit = 25 * time.Second
	// closingTime is the part of it that is kept for the last steps, which have limits of their own: 1 s for leadership
	// transfers or a NonVoting node's farewell, 5 s for a slow reader of errors, and 2 s for the end of the sessions.
	closingTime = 8 * time.Second
	// podFarewellLimit is how long a NonVoting node tries to tell a voting one that it has stopped.
	podFarewellLimit = time.Second
	// namesPerLine bounds the structures that one line of the log names.
	namesPerLine = 100
)

// exit is the state of a Shutdown, which the first call sets.
type exit struct {
	begin    sync.Once
	deadline time.Time     // of the waits before the last steps
	finished chan struct{} // closed after those waits
	moving   sync.WaitGroup
}

// Shutdown implements copycat.CopyCat.Shutdown. It also takes down a node that did not come up
// whole.
func (n *Node) Shutdown() {
	n.exit.begin.Do(n.beginExit)
	ctx, cancel := context.WithDeadline(n.ctx, n.exit.deadline)
	defer cancel()
	n.settle(ctx)
	n.shutdown.Do(func() {
		n.finishServing(ctx)
		close(n.exit.finished)
		n.exit.moving.Wait()
		if n.wired.Load() && !n.farewells.skipped.Load() {
			n.host.HandOver()
		}
		n.closeParts()
	})
	n.awaitMachines() // outside Do, because a state machine that calls Shutdown too cannot return before Do does
}

// isOrderly reports whether the node has come up, and does not act as if it had crashed.
func (n *Node) isOrderly() bool { return n.ready.Load() && !n.farewells.skipped.Load() }

// beginExit has the votes move beside all other waits.
func (n *Node) beginExit() {
	n.exit.deadline, n.exit.finished = time.Now().Add(shutdownLimit-closingTime), make(chan struct{})
	if !n.isOrderly() {
		return
	}
	n.host.BeginExit()
	if limit := n.config.VoteMoveTimeout; limit > 0 {
		n.exit.moving.Go(func() { n.warnOfLostQuorums(n.host.KeepQuorums(n.exit.finished, limit)) })
	}
}

func (n *Node) warnOfLostQuorums(structures []id.Structure) {
	var names []string
	for _, s := range structures {
		if s == catalog.ID {
			names = append(names, "catalog")
		} else if name := n.NameOf(s.String()); name != "" {
			names = append(names, name)
		} else {
			names = append(names, s.String())
		}
	}
	slices.Sort(names)
	for some := range slices.Chunk(names, namesPerLine) {
		n.log.Warn("structures lose their quorum with this node, because their votes have not moved: keep this node's disk, and start the node again",
			"structures", some, "count", len(names), "dir", n.config.CopyCatDataDir)
	}
}

// finishServing waits for what needs the running node, until the deadline of ctx.
func (n *Node) finishServing(ctx context.Context) {
	if n.isOrderly() {
		n.stopServing(ctx)
	}
	n.farewells.finish(ctx, farewellLimit)
	if n.isOrderly() {
		n.finishSnapshots(ctx)
	}
	if n.wired.Load() && !n.farewells.skipped.Load() {
		n.host.AwaitGrowth(ctx, n.countAnsweringVoters)
	}
}

func (n *Node) closeParts() {
	saysFarewell := n.isOrderly() && n.config.NonVoting
	n.cancel()
	if n.ready.Load() { // else it has not come up
		n.log.Info("node shuts down")
	}
	n.running.Wait()
	var errs []error
	if socket := n.socket.Load(); socket != nil {
		errs = append(errs, socket.Close())
	}
	// Subscriptions first, while the layers below can still serve them;
	// then the network; the disk last.
	if n.catalog != nil {
		errs = append(errs, n.catalog.Close())
	}
	if n.host != nil {
		errs = append(errs, n.host.Close())
	}
	n.channels.Close()
	n.owner.EndEvents()
	n.ready.Store(false)
	if g := n.peers.Gossip(); g != nil {
		if saysFarewell {
			g.SayFarewell(podFarewellLimit)
		}
		errs = append(errs, g.Close())
	}
	if n.transport != nil {
		errs = append(errs, n.transport.Close())
	}
	if err := errors.Join(append(errs, n.stores.Close())...); err != nil {
		n.log.Error("shutdown", "error", err)
	}
}
