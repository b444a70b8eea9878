package node

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/structure/keeper"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// loopLimit is how long a node that stops waits for all loops together, once it has cancelled them. A handler may
// ignore its context, or be the caller of Shutdown. The commits that follow a handler are promised work, which has its own limit.
const loopLimit = 2 * time.Second

// drainLimit precedes loopLimit. In it, running handlers can finish without being cancelled. It takes nothing from
// loopLimit, because released programs use that time to clean up.
const drainLimit = time.Second

// ErrExiting is the cause with which Shutdown and Leave cancel a loop. It matches ErrClosed.
var ErrExiting = fmt.Errorf("%w: the node shuts down or leaves", api.ErrClosed)

// Loop says where a loop's work commits.
type Loop struct {
	Subscription interface {
		handled
		Promiser
	}
	Structure id.Structure
	// IsIntake marks the loop that takes a consumer's work. It is cancelled first. The other loops are cancelled when
	// all such loops are done, or after drainLimit. So a handler also keeps the term or lease under which it runs.
	IsIntake bool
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
func (n *Node) finishWork(ctx context.Context, probe *quorumProbe) {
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
	var intakes []*farewell
	for _, task := range tasks {
		structures[task.loop.Subscription] = task.loop.Structure
		if task.loop.IsIntake {
			intakes = append(intakes, task)
		}
	}
	cancelAndWait(ctx, drainTime(ctx), probe, intakes)
	cancelAndWait(ctx, loopLimit, probe, tasks)
	return structures
}

// drainTime is drainLimit, or as much of it as ctx's deadline leaves beside loopLimit.
func drainTime(ctx context.Context) time.Duration {
	deadline, isSet := ctx.Deadline()
	if !isSet {
		return drainLimit
	}
	return min(drainLimit, time.Until(deadline)-loopLimit)
}

func cancelAndWait(ctx context.Context, limit time.Duration, probe *quorumProbe, loops []*farewell) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, task := range loops {
		task.cancel()
	}
	for _, task := range loops {
		probe.wait(ctx, task.loop.Structure, task.done)
	}
}

// EndKeeperContext is keeper.FollowNode, for a loop that must not return at Shutdown while such a context is live.
func EndKeeperContext(ctx context.Context) { keeper.FollowNode(ctx) }
