package base

import (
	"context"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/node"
)

// Consumer holds the contexts of one call of Consume. Both descend from the caller's context, so they have its deadline
// and end with it at once. Shutdown and Leave end Intake first, and Handlers up to a second later.
type Consumer struct {
	Intake   context.Context // for taking work
	Handlers context.Context

	caller                   context.Context
	untilExit                context.Context // Intake, but Abort does not end it
	stopIntake, stopHandlers context.CancelCauseFunc
	isWatched                atomic.Bool // some handler has asked its context whether it has ended
}

// Consume is Loop for a loop that calls a handler for each item of work.
func (h *handle) Consume(ctx context.Context, op string, run func(*Consumer) error) error {
	handlers, handlersDone := h.UntilExit(ctx)
	intake, intakeDone := h.addLoop(ctx, node.Loop{IsIntake: true})
	c := &Consumer{caller: ctx, untilExit: intake}
	c.Intake, c.stopIntake = context.WithCancelCause(intake)
	c.Handlers, c.stopHandlers = context.WithCancelCause(handlers)
	err := func() error {
		defer intakeDone() // also if a handler panics
		defer handlersDone()
		return run(c)
	}()
	return h.awaitExit(ctx, intake, op, err)
}

// Abort ends both contexts, because the loop cannot continue.
func (c *Consumer) Abort(cause error) {
	c.stopIntake(cause)
	c.stopHandlers(cause)
}

// IsStopping reports whether either context has ended. The caller's cancellation reaches them in any order.
func (c *Consumer) IsStopping() bool { return c.Intake.Err() != nil || c.Handlers.Err() != nil }

// ForHandler returns the context to pass to a handler. ctx is Handlers, or a child of it.
func (c *Consumer) ForHandler(ctx context.Context) context.Context {
	return &watchedContext{ctx, &c.isWatched}
}

// watchedContext notes that somebody can learn of its end. Its children and context.Cause also call these methods.
type watchedContext struct {
	context.Context
	isWatched *atomic.Bool
}

func (w *watchedContext) Done() <-chan struct{} {
	w.isWatched.Store(true)
	return w.Context.Done()
}

func (w *watchedContext) Err() error {
	w.isWatched.Store(true)
	return w.Context.Err()
}

// IsInterrupted reports whether a handler may have seen a cancellation that the program has not asked for. Its nil then
// proves nothing, because a program that never cancels its handlers may return nil from work that it has given up.
// Handlers that never look at their context have finished, unless they could see the exit in the caller's context.
func (c *Consumer) IsInterrupted() bool {
	switch {
	case c.Handlers.Err() == nil:
		return false
	case Exiting(c.caller):
		return true
	case c.caller.Err() != nil && !Exiting(c.Handlers): // the program has cancelled the handler before the node did
		return false
	}
	return c.isWatched.Load()
}

// isEndedByCaller excludes an exit that ends the caller's context, which can be that of an election's term.
func (c *Consumer) isEndedByCaller() bool {
	return c.caller.Err() != nil && !Exiting(c.caller) && !Exiting(c.untilExit)
}

// Cause returns why Intake has ended. It is nil while Intake is live, and after the program's own cancellation.
func (c *Consumer) Cause() error {
	if c.isEndedByCaller() {
		return nil
	}
	return context.Cause(c.Intake)
}

// Err is LoopErr for the consumer. It ignores Abort.
func (c *Consumer) Err() error {
	if Exiting(c.untilExit) {
		return node.ErrExiting
	}
	return LoopErr(c.caller)
}
