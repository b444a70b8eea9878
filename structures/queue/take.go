package queue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/lease"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// Take waits for the first ready item. Waiting handles take turns, and the calls of one handle are served
// in order. ctx bounds the wait, not the delivery. After an error the caller owns nothing: an item that was
// taken meanwhile returns to its place, with no attempt counted.
//
// That includes structures.ErrDecode, after which this handle passes over the item and leaves it to others.
// Beyond 256 such items, each one counts as a failed attempt instead.
func (q *Queue[T]) Take(ctx context.Context) (*Delivery[T], error) {
	q.consumers.begin()
	defer q.consumers.end()
	for {
		if err := q.consumers.gate.Enter(ctx, q.mayTake); err != nil {
			return nil, q.handle.Wrap("take", err)
		}
		g, err := q.acquire(ctx, true)
		q.consumers.gate.Leave()
		if err == nil {
			return q.deliver(ctx, g)
		}
		if !errors.Is(err, ErrEmpty) {
			return nil, q.handle.Wrap("take", err)
		}
	}
}

// mayTake is the gate's condition. The items that this handle passes over are of no use to it.
func (q *Queue[T]) mayTake(takes int) bool {
	return q.consumers.admits(takes, share{items: int64(takes + len(q.skipped.ready(q.machine)))})
}

// TryTake is Take, but returns ErrEmpty instead of waiting for an item or for its turn.
func (q *Queue[T]) TryTake(ctx context.Context) (*Delivery[T], error) {
	g, err := q.acquire(ctx, false)
	if err != nil {
		return nil, q.handle.Wrap("take", err)
	}
	return q.deliver(ctx, g)
}

// grant is a committed take.
type grant struct {
	item  item
	lease *lease.Lease
	term  term // zero without a timeout
}

// acquire starts over if the take has outlasted the timeout of its own delivery, as during an election.
func (q *Queue[T]) acquire(ctx context.Context, wait bool) (g grant, err error) {
	for {
		g.lease, err = q.leases.Acquire(ctx, func(id lease.ID) (err error) {
			if q.timeout > 0 {
				g.term = q.termOf(q.timeout)
			}
			g.item, err = q.request(ctx, id, wait, g.term)
			return err
		})
		if err != nil {
			return g, err
		}
		if q.prepareBackoff(ctx, g.item); q.timeout == 0 || time.Until(g.term.deadline) > 0 {
			return g, nil
		}
		_ = g.lease.End(ctx, lease.Unused) // the item returns even if this fails
	}
}

func (q *Queue[T]) request(ctx context.Context, id lease.ID, wait bool, t term) (item, error) {
	q.consumers.session.Store(id.Session)
	cmd := queuepb.Command{Op: queuepb.Command_TAKE, Session: id.Session, Serial: id.Serial, Wait: wait, Nanos: t.nanos}
	if err := q.handle.View(func() { cmd.Skip = q.skipped.ready(q.machine) }); err != nil {
		return item{}, err
	}
	it, err := q.propose(ctx, cmd)
	if errors.Is(err, copycat.ErrNoResult) {
		// If the lookup fails, the outcome stays unknown and Acquire starts over.
		_ = q.handle.Read(ctx, nil, func() {
			if taken, ok := q.machine.inFlight.Get(item{owner: id}); ok {
				it, err = taken, nil
			}
		})
	}
	return it, err
}

func (q *Queue[T]) deliver(ctx context.Context, g grant) (*Delivery[T], error) {
	value, err := q.values.Decode(g.item.value)
	if err != nil {
		// The item returns even if these fail: in the background, or with the session.
		reason := lease.Unused
		_ = q.handle.View(func() {
			if !q.skipped.add(q.machine, g.item) {
				reason = lease.Failed // backoff keeps it from blocking the others
			}
		})
		_ = g.lease.End(ctx, reason)
		return nil, q.handle.Wrap("take", fmt.Errorf("item %d: %w", g.item.id, err))
	}
	d := &Delivery[T]{ID: g.item.id, Value: value, Attempt: int(g.item.attempts), queue: q, lease: g.lease}
	if q.timeout > 0 {
		d.timeout = startTimeout(g.lease, g.term)
	}
	return d, nil
}

var releaseOps = map[lease.Reason]queuepb.Command_Op{
	lease.Completed: queuepb.Command_ACK, lease.Failed: queuepb.Command_NACK, lease.Unused: queuepb.Command_UNDO,
}

func (q *Queue[T]) release(ctx context.Context, id lease.ID, reason lease.Reason) error {
	_, err := q.propose(ctx, queuepb.Command{Op: releaseOps[reason], Session: id.Session, Serial: id.Serial})
	return err
}
