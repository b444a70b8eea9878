package node

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/structure/keeper"
	"github.com/copycat-replication/copycat/raftgroup"
)

// loopLimit is how long a node that stops waits for all loops together. A handler may ignore its context, or be the
// caller of Shutdown. The commits that follow a handler are promised work, which has its own limit.
const loopLimit = 2 * time.Second

// ErrExiting is the cause with which Shutdown and Leave cancel a loop. It matches ErrClosed.
var ErrExiting = fmt.Errorf("%w: the node shuts down or leaves", raftgroup.ErrClosed)

// Loop says where a loop's work commits.
type Loop struct {
	Subscription interface {
		handled
		Promiser
	}
	Structure id.Structure
}

// AddLoop returns a child of ctx that Shutdown and Leave cancel as their first step, while sessions and servers still
// run. They then wait up to loopLimit for done, which the caller must call exactly once. A mock's subscription has no
// node, so only done ends the child.
func AddLoop(ctx context.Context, loop Loop) (_ context.Context, done func()) {
	n := nodeOf(loop.Subscription)
	if n == nil {
		return context.WithCancel(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	remove := n.loops.admit(func() { cancel(ErrExiting) }, loop)
	return ctx, func() { cancel(nil); remove() }
}

// finishWork ends the loops, and waits for them and for all promised work. It gives up on what the loops leave to
// commit as soon as a quorumProbe finds no quorum. Work that the program had asked for before keeps the longer wait
// of Promises.keep, in which a partition may heal.
func (n *Node) finishWork(ctx context.Context) {
	probe, stop := newQuorumProbe(ctx, n.host)
	defer stop()
	earlier := n.promises.all()
	structures := n.endLoops(ctx, probe)
	n.promises.keep(ctx, func(ctx context.Context, by Promiser, work Pending) {
		s, hadLoop := structures[by]
		if !hadLoop {
			work.Wait(ctx)
			return
		}
		earlier[by].Wait(ctx)
		for _, done := range work {
			probe.wait(ctx, s, done)
		}
	})
}

// endLoops is farewells.finish for the loops, but does not wait for those without a quorum.
// It returns the structure of each subscription that had a loop.
func (n *Node) endLoops(ctx context.Context, probe *quorumProbe) map[Promiser]id.Structure {
	tasks, structures := n.loops.begin(), map[Promiser]id.Structure{}
	defer n.loops.abandon()
	for _, task := range tasks {
		task.cancel()
		structures[task.loop.Subscription] = task.loop.Structure
	}
	ctx, cancel := context.WithTimeout(ctx, loopLimit)
	defer cancel()
	for _, task := range tasks {
		probe.wait(ctx, task.loop.Structure, task.done)
	}
	return structures
}

// EndKeeperContext is keeper.FollowNode, for a loop that must not return at Shutdown while such a context is live.
func EndKeeperContext(ctx context.Context) { keeper.FollowNode(ctx) }
