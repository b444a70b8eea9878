// Package queue is a bounded FIFO work queue with at-least-once delivery. An item stays in the queue until
// a consumer acknowledges it, and is delivered again if that consumer fails or dies. Items that keep failing
// back off, and can become dead letters. See docs/structures/queue.md.
package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// The bounds of a new queue.
const (
	DefaultCapacity = 100_000
	DefaultMaxBytes = 256 << 20
)

var (
	// ErrEmpty means that TryTake found no item ready.
	ErrEmpty = errors.New("queue is empty")
	// ErrFull means that TryPut found too little free capacity.
	ErrFull = structures.ErrFull
)

// Queue is a handle on a queue of T. It is safe for concurrent use.
type Queue[T any] struct {
	handle  *base.Handle[result]
	machine *machine
	values  base.Values[T]
	timeout time.Duration // of a delivery; zero for none
	window  time.Duration // of PutOnce
	leases  *lease.Keeper
	skipped skipped

	consumers *turns
	producers producers
}

// Open opens the named queue, and creates it if necessary.
func Open[T any](ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Queue[T], error) {
	cfg := base.Config{Format: format, Name: name, SessionTTL: structures.DefaultTTL}
	o, _ := base.ApplyOptions(options{Config: cfg, window: base.DefaultWindow}, opts) // a nil option is skipped
	values, err := base.NewValues[T](o.Codec)
	if err = cmp.Or(err, o.check()); err != nil {
		return nil, fmt.Errorf("queue: open: %w", err)
	}
	m := newMachine()
	h, err := base.Open(ctx, cc, o.Config, m)
	if err != nil {
		return nil, err
	}
	q := &Queue[T]{handle: h, machine: m, values: values, timeout: o.timeout, window: o.window}
	q.leases, q.producers = lease.NewKeeper(h, q.release), newProducers(h, m)
	q.consumers = newTurns(h, &m.consumers, m.takable, queuepb.Command_WAIT, queuepb.Command_LEAVE)
	if err := h.Configure(ctx, func(ctx context.Context) error { return q.configure(ctx, o) }); err != nil {
		_ = q.Close(ctx) // finishes in the background if ctx has ended
		return nil, h.Wrap("open", err)
	}
	h.Offer(q.answer, nil)
	return q, nil
}

// configure stores the settings that o names. If they need an upgrade, it changes nothing.
func (q *Queue[T]) configure(ctx context.Context, o options) (err error) {
	if o.retry != (Retry{}) {
		err = q.setRetry(ctx, o.retry)
	} else if o.timeout > 0 {
		err = q.handle.Require(ctx, base.V2)
	}
	if err != nil {
		return err
	}
	return q.setLimits(ctx, &queuepb.Limits{Items: uint64(o.capacity), Bytes: uint64(o.maxBytes)})
}

func (q *Queue[T]) setLimits(ctx context.Context, limits *queuepb.Limits) error {
	var same bool
	if err := q.handle.View(func() { same = q.machine.limitsAfter(limits) == q.machine.limits }); err != nil || same {
		return err
	}
	_, err := q.propose(ctx, queuepb.Command{Op: queuepb.Command_LIMIT, Limits: limits})
	return err
}

func (q *Queue[T]) propose(ctx context.Context, cmd queuepb.Command) (item, error) {
	r, err := q.handle.ProposeAs(ctx, versionOf(&cmd), &cmd)
	return r.item, cmp.Or(err, r.err)
}

// versionOf returns the lowest format version that has a command.
func versionOf(cmd *queuepb.Command) byte {
	switch {
	case cmd.Op == queuepb.Command_PUT_ONCE:
		return base.V3
	case cmd.Op >= queuepb.Command_RETRY && cmd.Op <= queuepb.Command_DISCARD, cmd.Nanos != 0:
		return base.V2
	}
	return base.V1
}

// Put appends an item and returns its ID. It waits while the queue is full, and waiting handles take turns.
// After an error the item is not in the queue, unless the error matches structures.ErrOutcomeUnknown.
func (q *Queue[T]) Put(ctx context.Context, value T) (id uint64, err error) {
	return q.PutAfter(ctx, value, 0)
}

// TryPut is Put, but returns ErrFull instead of waiting for free capacity, and does not wait for its turn.
func (q *Queue[T]) TryPut(ctx context.Context, value T) (id uint64, err error) {
	return q.TryPutAfter(ctx, value, 0)
}

// PutAfter is Put for an item that joins the back of the queue after a delay, counted in log time from the
// commit. A delay that is not positive is none. Any other needs feature level 2.
func (q *Queue[T]) PutAfter(ctx context.Context, value T, delay time.Duration) (id uint64, err error) {
	cmd, err := q.newPut(value, delay)
	if err != nil {
		return 0, q.handle.Wrap("put", err)
	}
	id, err = q.producers.put(ctx, &cmd, func() bool { return false })
	return id, q.handle.Wrap("put", err)
}

// TryPutAfter is PutAfter, but returns ErrFull instead of waiting for free capacity.
func (q *Queue[T]) TryPutAfter(ctx context.Context, value T, delay time.Duration) (id uint64, err error) {
	cmd, err := q.newPut(value, delay)
	if err != nil {
		return 0, q.handle.Wrap("put", err)
	}
	it, err := q.propose(ctx, cmd)
	return it.id, q.handle.Wrap("put", err)
}

func (q *Queue[T]) newPut(value T, delay time.Duration) (queuepb.Command, error) {
	delay = max(delay, 0)
	data, err := q.values.Encode(value)
	return queuepb.Command{Op: queuepb.Command_PUT, Value: data, Nanos: int64(delay)}, cmp.Or(err, base.CheckDuration("delay", delay, 0))
}

// Status describes a queue at one moment. All work is done when Ready and InFlight are zero.
type Status struct {
	Ready    int   // items that wait for a consumer, including the delayed ones
	InFlight int   // items that are taken and not yet acknowledged
	Bytes    int64 // of all encoded values
	Capacity int
	MaxBytes int64
	Delayed  int // the part of Ready whose delay or backoff has not ended
	Dead     int // dead letters
}

// Status reads the queue's size and bounds, linearizably by default.
func (q *Queue[T]) Status(ctx context.Context, level ...copycat.ReadLevel) (s Status, err error) {
	err = q.handle.Read(ctx, level, func() {
		m := q.machine
		s = Status{
			Ready: m.ready.Len() + m.delayed.Len(), InFlight: m.inFlight.Len(), Delayed: m.delayed.Len(), Dead: m.dead.Len(),
			Bytes: int64(m.bytes), Capacity: int(m.limits.Items), MaxBytes: int64(m.limits.Bytes),
		}
	})
	return s, q.handle.Wrap("status", err)
}

// Close commits every earlier Ack, Nack and Release, ends the deliveries that are still held as failed attempts,
// and fails this handle's blocked calls with structures.ErrClosed. If ctx ends first, or such a commit has no
// quorum, closing continues in the background.
func (q *Queue[T]) Close(ctx context.Context) error {
	defer q.consumers.close()
	defer q.producers.close()
	return q.leases.Close(ctx)
}
