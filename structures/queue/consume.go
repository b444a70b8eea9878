package queue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// takePause follows a take that has failed.
const takePause = 100 * time.Millisecond

var (
	errHandlerAborted     = errors.New("the handler did not return")
	errHandlerInterrupted = errors.New("the handler was interrupted")
)

// Consume takes items and calls handle for them, from 1 to structures.MaxLeases workers. A nil result acknowledges
// the item. An error or a panic is a failed attempt, and goes to the node's logger, as do items that cannot be
// decoded. The handler's context ends with its delivery or with ctx. It may end the delivery itself.
// A handler that ignores the end of its context keeps its worker, and the logger gets a warning after ten seconds.
//
// A worker asks for its next item while it acknowledges the last one, so an item costs it one commit. It holds no
// item in advance, and a single worker handles the items in order.
//
// When ctx ends, Consume stops taking and waits for the handlers. It acknowledges the items of those that succeed,
// releases the others without using an attempt, and returns an error that matches ctx's. Without a quorum it waits
// three seconds for that, which then continues in the background. Consume also returns when the handle stops, and
// under copycat.RequireQuorum when a take finds no quorum. A handler that gives up because ctx has ended must return
// an error, such as its context's.
//
// The node's Shutdown and Leave also stop the taking. Running handlers get one second to finish, and are then cancelled
// and get two more seconds to return. Consume's error matches structures.ErrClosed, or ctx's if that has ended too.
// When the node or Consume itself has cancelled a handler, its item is released whatever the handler returns,
// unless ctx is still live and no handler has ever looked at its context.
func (q *Queue[T]) Consume(ctx context.Context, workers int, handle func(context.Context, *Delivery[T]) error) error {
	if handle == nil {
		return q.handle.Wrap("consume", fmt.Errorf("%w: nil function", structures.ErrInvalid))
	}
	if workers < 1 || workers > structures.MaxLeases {
		return q.handle.Wrap("consume", fmt.Errorf("%w: %d workers, must be 1 to %d", structures.ErrInvalid, workers, structures.MaxLeases))
	}
	overlap := 2*workers <= structures.MaxLeases // an acknowledgement and a take each count as a lease
	return q.handle.Consume(ctx, "consume", func(c *base.Consumer) error {
		var group errgroup.Group
		watchdog := q.handle.NewWatchdog(workers)
		for range workers {
			group.Go(func() error { return q.work(c, watchdog, handle, overlap) })
		}
		if err := group.Wait(); err != nil {
			return err
		}
		return q.handle.Wrap("consume", c.Intake.Err())
	})
}

// work runs one worker until the intake ends. After an error it has stopped the other workers.
func (q *Queue[T]) work(c *base.Consumer, watchdog *base.Watchdog, handle func(context.Context, *Delivery[T]) error, overlap bool) error {
	var acking sync.WaitGroup
	for {
		d, err := q.Take(c.Intake)
		acking.Wait()
		switch {
		case err == nil:
			if failed := d.run(c, watchdog, handle); failed != nil || !overlap {
				q.settle(c, d, failed) // before the next take, so that a failed item keeps its place
				continue
			}
			acking.Go(func() { q.settle(c, d, nil) })
			d.lease.AwaitProposed(c.Intake) // the take follows the acknowledgement in the log
		case c.Intake.Err() != nil:
			return nil
		case q.handle.Err() != nil, errors.Is(err, structures.ErrClosed), errors.Is(err, copycat.ErrNoQuorum):
			c.Abort(err)
			return err
		default:
			q.handle.Logger().Warn("cannot take an item", "error", err)
			_ = pace.Sleep(c.Intake, takePause)
		}
	}
}

// settle ends a delivery as its handler's result says.
func (q *Queue[T]) settle(c *base.Consumer, d *Delivery[T], err error) {
	stopping, end := c.IsStopping(), d.Ack
	if err != nil {
		if end = d.Nack; stopping {
			end = d.Release
		}
		if !stopping || errors.Is(err, errHandlerAborted) {
			q.handle.Logger().Warn("handler failed", "item", d.ID, "attempt", d.Attempt, "error", err)
		}
	}
	ctx, cancel := lease.Settling(c.Handlers)
	defer cancel()
	lost := end(ctx)
	if err == nil && lost != nil && !errors.Is(lost, structures.ErrOutcomeUnknown) && !errors.Is(lost, structures.ErrReleased) {
		q.handle.Logger().Warn("delivery ended before its handler", "item", d.ID, "attempt", d.Attempt, "error", lost)
	}
}

// run calls a handler in a goroutine of its own, so that neither a panic nor runtime.Goexit ends the worker.
func (d *Delivery[T]) run(c *base.Consumer, watchdog *base.Watchdog, handle func(context.Context, *Delivery[T]) error) error {
	if c.IsStopping() {
		return errHandlerInterrupted
	}
	ctx, cancel := d.lease.During(c.Handlers)
	defer cancel()
	result := make(chan error, 1)
	go func() {
		err := errHandlerAborted
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("%w: panic: %v\n%s", err, p, debug.Stack())
			}
			result <- err
		}()
		if err = handle(c.ForHandler(ctx), d); err == nil && c.IsInterrupted() {
			err = errHandlerInterrupted
		}
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		defer watchdog.Watch(ctx, func() slog.Attr { return slog.Uint64("item", d.ID) })()
		return <-result
	}
}
