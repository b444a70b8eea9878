package node

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/raftgroup"
)

// loopLimit is how long a node that stops waits for all loops together. A handler may ignore its context, or be the
// caller of Shutdown. The commits that follow a handler are promised work, which has its own limit.
const loopLimit = 2 * time.Second

// ErrExiting is the cause with which Shutdown and Leave cancel a loop. It matches ErrClosed.
var ErrExiting = fmt.Errorf("%w: the node shuts down or leaves", raftgroup.ErrClosed)

// AddLoop returns a child of ctx that Shutdown and Leave cancel as their first step, while sessions and servers still
// run. They then wait up to loopLimit for done, which the caller must call exactly once. A mock's subscription has no
// node, so only done ends the child.
func AddLoop(ctx context.Context, subscription handled) (_ context.Context, done func()) {
	n := nodeOf(subscription)
	if n == nil {
		return context.WithCancel(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	ctx, remove := n.loops.add(ctx, func() { cancel(ErrExiting) })
	return ctx, func() { cancel(nil); remove() }
}
