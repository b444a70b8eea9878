package queue

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// Take waits for the oldest ready item. ctx bounds the wait, not the delivery. After an error the caller
// owns nothing: an item that was taken meanwhile returns to its place, with no attempt counted. That
// includes structures.ErrDecode, after which this handle passes over the item and leaves it to others.
func (q *Queue[T]) Take(ctx context.Context) (*Delivery[T], error) {
	enough := func(calls int) bool { return q.machine.ready.Len()-len(q.skipped.ready(q.machine)) >= calls }
	for {
		if err := q.takes.enter(ctx, enough); err != nil {
			return nil, q.handle.Wrap("take", err)
		}
		it, l, err := q.acquire(ctx)
		q.takes.leave()
		if err == nil {
			return q.deliver(ctx, it, l)
		}
		if !errors.Is(err, ErrEmpty) {
			return nil, q.handle.Wrap("take", err)
		}
	}
}

// TryTake is Take, but returns ErrEmpty instead of waiting for an item.
func (q *Queue[T]) TryTake(ctx context.Context) (*Delivery[T], error) {
	it, l, err := q.acquire(ctx)
	if err != nil {
		return nil, q.handle.Wrap("take", err)
	}
	return q.deliver(ctx, it, l)
}

func (q *Queue[T]) acquire(ctx context.Context) (it item, l *lease.Lease, err error) {
	l, err = q.leases.Acquire(ctx, func(id lease.ID) (err error) {
		cmd := queuepb.Command{Op: queuepb.Command_TAKE, Session: id.Session, Serial: id.Serial}
		if err := q.handle.View(func() { cmd.Skip = q.skipped.ready(q.machine) }); err != nil {
			return err
		}
		it, err = q.propose(ctx, cmd)
		if errors.Is(err, copycat.ErrNoResult) {
			// If the lookup fails, the outcome stays unknown and Acquire starts over.
			_ = q.handle.Read(ctx, nil, func() {
				if taken, ok := q.machine.inFlight.Get(item{owner: id}); ok {
					it, err = taken, nil
				}
			})
		}
		return err
	})
	return it, l, err
}

func (q *Queue[T]) deliver(ctx context.Context, it item, l *lease.Lease) (*Delivery[T], error) {
	value, err := q.values.Decode(it.value)
	if err != nil {
		// The item returns even if these fail: in the background, or with the session.
		_ = q.handle.View(func() { q.skipped.add(q.machine, it.id) })
		_ = l.End(ctx, lease.Unused)
		return nil, q.handle.Wrap("take", fmt.Errorf("item %d: %w", it.id, err))
	}
	return &Delivery[T]{ID: it.id, Value: value, Attempt: int(it.attempts), handle: q.handle, lease: l}, nil
}

var releaseOps = map[lease.Reason]queuepb.Command_Op{
	lease.Completed: queuepb.Command_ACK, lease.Failed: queuepb.Command_NACK, lease.Unused: queuepb.Command_UNDO,
}

func (q *Queue[T]) release(ctx context.Context, id lease.ID, reason lease.Reason) error {
	_, err := q.propose(ctx, queuepb.Command{Op: releaseOps[reason], Session: id.Session, Serial: id.Serial})
	return err
}

// Delivery is an item that one consumer owns until it calls Ack or Nack, or loses its session. Its methods
// are safe for concurrent use.
type Delivery[T any] struct {
	ID      uint64 // as returned by Put; the same in every attempt
	Value   T
	Attempt int // starts at 1

	handle *base.Handle[result]
	lease  *lease.Lease
}

// Ack removes the item from the queue. If ctx ends first, that continues in the background and the error
// matches structures.ErrOutcomeUnknown. If the delivery had already ended, Ack returns why and has no effect.
func (d *Delivery[T]) Ack(ctx context.Context) error {
	return d.handle.Wrap("ack", d.lease.End(ctx, lease.Completed))
}

// Nack returns the item to its original place, for immediate redelivery. Its errors are those of Ack.
func (d *Delivery[T]) Nack(ctx context.Context) error {
	return d.handle.Wrap("nack", d.lease.End(ctx, lease.Failed))
}

// Done closes when the delivery ends. In a running process that is before the item is delivered again.
func (d *Delivery[T]) Done() <-chan struct{} { return d.lease.Done() }

// Err returns nil during the delivery, and then why it ended: structures.ErrReleased,
// structures.ErrSessionLost, or the error that stopped the handle.
func (d *Delivery[T]) Err() error { return d.handle.Wrap("delivery", d.lease.Err()) }
