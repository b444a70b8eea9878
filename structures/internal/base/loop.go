package base

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
)

// UntilExit is node.AddLoop on the handle's node. The caller must call done exactly once.
func (h *handle) UntilExit(ctx context.Context) (_ context.Context, done func()) {
	return h.addLoop(ctx, node.Loop{})
}

func (h *handle) addLoop(ctx context.Context, loop node.Loop) (_ context.Context, done func()) {
	if sub, ok := h.sub.(*copycat.Subscription); ok {
		loop.Subscription, loop.Structure = sub, *copycat.NamedID(h.name)
		return node.AddLoop(ctx, loop)
	}
	return context.WithCancel(ctx)
}

// Exiting reports whether Shutdown or Leave has cancelled a loop's context.
func Exiting(ctx context.Context) bool { return errors.Is(context.Cause(ctx), node.ErrExiting) }

// LoopErr is ctx.Err for a loop's context, but matches ErrClosed instead if Shutdown or Leave has cancelled it.
func LoopErr(ctx context.Context) error {
	err := ctx.Err()
	if err != nil && Exiting(ctx) {
		return node.ErrExiting
	}
	return err
}

// Loop calls run under UntilExit, so that run settles its work before the session ends. run must wrap its errors,
// and should report the end of its context with LoopErr.
//
// After such an exit, Loop returns only when ctx has ended or the handle has stopped. A program may end its process
// when one loop returns, while others still settle. Or it may restart the loop for as long as the context of KeepOpen
// is live. The error matches context.Canceled only if ctx has ended.
func (h *handle) Loop(ctx context.Context, op string, run func(context.Context) error) error {
	work, done := h.UntilExit(ctx)
	err := func() error {
		defer done() // also if a handler panics
		return run(work)
	}()
	return h.awaitExit(ctx, work, op, err)
}

// awaitExit returns the result of a loop that has ended with err, after the wait that Loop describes.
func (h *handle) awaitExit(ctx, work context.Context, op string, err error) error {
	if err == nil || !Exiting(work) {
		return err
	}
	select {
	case <-ctx.Done():
	case <-h.Done():
		node.EndKeeperContext(ctx)
	}
	if ctx.Err() == nil && errors.Is(err, context.Canceled) {
		return h.Wrap(op, h.Err())
	}
	return WithCause(err, cmp.Or(ctx.Err(), h.Err()))
}

// WithCause returns an error that matches both arguments, either of which may be nil.
func WithCause(err, cause error) error {
	switch {
	case cause == nil || errors.Is(err, cause):
		return err
	case err == nil:
		return cause
	}
	return fmt.Errorf("%w; %w", err, cause)
}
