package base

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/structures"
)

// submitWait is how long a handle still accepts the proposals of promised work after Close has given up. The work
// need not end in that time, because Unsubscribe settles every proposal that it finds.
const submitWait = time.Second

// Promise announces work that continues in the background. Close, and the node's Shutdown and Leave, let it commit
// first. The caller must call end exactly once.
func (h *handle) Promise() (end func()) { return node.PromisesOf(h.node).Add(h.sub) }

// Finish runs promised work in the background, also if ctx has ended. The work must end when the handle stops.
func (h *handle) Finish(ctx context.Context, work func(context.Context)) {
	end := h.Promise()
	go func() {
		defer end()
		work(context.WithoutCancel(ctx))
	}()
}

// Close settles promised work and pending commands, and ends the session. If ctx ends first, or promised work has
// no quorum, that continues in the background. The replica has stopped when Close returns, or within submitWait
// if promised work is left. Close may be called again.
func (h *handle) Close(ctx context.Context) error {
	promised, end := node.PromisesOf(h.node).Of(h.sub), h.Promise()
	if len(promised) == 0 {
		return h.Wrap("close", h.unsubscribe(ctx, end))
	}
	ctx, stop := h.Guard(copycat.RequireQuorum(ctx))
	defer stop()
	closed := make(chan error, 1)
	go func() {
		promised.Wait(ctx)
		submitting, cancel := context.WithTimeout(context.Background(), submitWait)
		defer cancel()
		promised.Wait(submitting)
		closed <- h.unsubscribe(ctx, end)
	}()
	var err error
	select {
	case err = <-closed:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return h.Wrap("close", fmt.Errorf("%w: %w", structures.ErrOutcomeUnknown, err))
	}
	return nil
}

// unsubscribe stops the replica, and calls ended once the subscription has ended.
func (h *handle) unsubscribe(ctx context.Context, ended func()) error {
	err := h.sub.Unsubscribe(ctx)
	h.stop(structures.ErrClosed)
	if err != nil {
		go func() {
			defer ended()
			<-h.ended
		}()
		return err
	}
	<-h.ended
	ended()
	return nil
}
