package queue

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// ErrTimeout means that a delivery has outlasted its timeout, which counts as a failed attempt.
var ErrTimeout = errors.New("delivery timed out")

// Delivery is an item that one consumer owns until it calls Ack, Nack or Release, times out, or loses its
// session. Its methods are safe for concurrent use.
type Delivery[T any] struct {
	ID      uint64 // as returned by Put; the same in every attempt
	Value   T
	Attempt int // starts at 1

	queue   *Queue[T]
	lease   *lease.Lease
	timeout *timeout // nil without one
}

// Ack removes the item from the queue. If ctx ends first, that continues in the background and the error
// matches structures.ErrOutcomeUnknown. The queue's Close and the node's Shutdown then wait for it. If the
// delivery had already ended, Ack returns why and has no effect.
func (d *Delivery[T]) Ack(ctx context.Context) error {
	return d.queue.handle.Wrap("ack", d.end(ctx, lease.Completed))
}

// Nack reports a failed attempt. The queue's [Retry] says what becomes of the item. Its errors are those of Ack.
func (d *Delivery[T]) Nack(ctx context.Context) error {
	return d.queue.handle.Wrap("nack", d.end(ctx, lease.Failed))
}

// Release returns the item to its place without using an attempt, as a consumer should that is told to stop.
// The next delivery has the same Attempt. Its errors are those of Ack.
func (d *Delivery[T]) Release(ctx context.Context) error {
	return d.queue.handle.Wrap("release", d.end(ctx, lease.Unused))
}

func (d *Delivery[T]) end(ctx context.Context, reason lease.Reason) error {
	if d.timeout == nil {
		return d.lease.End(ctx, reason)
	}
	d.timeout.check()
	defer d.timeout.timer.Stop()
	err := d.lease.End(ctx, reason)
	if errors.Is(err, structures.ErrSessionLost) && errors.Is(d.lease.Err(), structures.ErrReleased) {
		return ErrTimeout // the session was alive, so the queue has timed it out
	}
	return err
}

// Extend moves the delivery's timeout to at least the given time from now, in one commit. It has no effect on
// a delivery without a timeout. If the delivery has ended, Extend returns why. After any other error the
// earlier timeout holds.
func (d *Delivery[T]) Extend(ctx context.Context, by time.Duration) error {
	return d.queue.handle.Wrap("extend", d.extend(ctx, by))
}

func (d *Delivery[T]) extend(ctx context.Context, by time.Duration) error {
	if err := cmp.Or(base.CheckDuration("extension", by, 1), d.cause()); err != nil || d.timeout == nil {
		return err
	}
	id, term := d.lease.ID(), d.queue.termOf(by)
	d.timeout.update(func() { d.timeout.extending++ })
	_, err := d.queue.propose(ctx, queuepb.Command{Op: queuepb.Command_EXTEND, Session: id.Session, Serial: id.Serial, Nanos: term.nanos})
	d.timeout.update(func() {
		if d.timeout.extending--; err == nil && term.deadline.After(d.timeout.term.deadline) {
			d.timeout.term = term
		}
	})
	if errors.Is(err, structures.ErrSessionLost) && d.cause() == nil {
		d.lease.Expire(ErrTimeout)
	}
	return cmp.Or(d.cause(), err)
}

// Done closes when the delivery ends. In a running process that is before the item is delivered again.
func (d *Delivery[T]) Done() <-chan struct{} {
	d.timeout.check()
	return d.lease.Done()
}

// Context returns a context that ends with the delivery. context.Cause says why.
func (d *Delivery[T]) Context() context.Context {
	d.timeout.check()
	return d.lease.Context()
}

// Err returns nil during the delivery, and then why it ended: structures.ErrReleased, ErrTimeout,
// structures.ErrSessionLost, or the error that stopped the handle.
func (d *Delivery[T]) Err() error { return d.queue.handle.Wrap("delivery", d.cause()) }

func (d *Delivery[T]) cause() error {
	d.timeout.check()
	return d.lease.Err()
}
