// Package queue is a bounded FIFO work queue with at-least-once delivery. An item stays in the queue until
// a consumer acknowledges it, and is delivered again if that consumer dies. See docs/structures/queue.md.
package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"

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
	// ErrFull means that TryPut found no room.
	ErrFull = structures.ErrFull
)

// Queue is a handle on a queue of T. It is safe for concurrent use.
type Queue[T any] struct {
	handle      *base.Handle[result]
	machine     *machine
	values      base.Values[T]
	leases      *lease.Keeper
	puts, takes *gate
	skipped     skipped
}

// Open opens the named queue, and creates it if necessary.
func Open[T any](ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Queue[T], error) {
	o := newOptions(opts)
	values, err := base.NewValues[T](o.codec)
	if o.capacity < 0 || o.maxBytes < 0 {
		err = fmt.Errorf("%w: negative bound (%d items, %d bytes)", structures.ErrInvalid, o.capacity, o.maxBytes)
	}
	if err = cmp.Or(err, lease.CheckTTL(o.ttl)); err != nil {
		return nil, fmt.Errorf("queue: open: %w", err)
	}
	m := newMachine()
	h, err := base.Open(ctx, cc, base.Config{Format: format, Name: name, Placement: o.placement, SessionTTL: o.ttl}, m)
	if err != nil {
		return nil, err
	}
	q := &Queue[T]{handle: h, machine: m, values: values, puts: newGate(h.Replica), takes: newGate(h.Replica)}
	q.leases = lease.NewKeeper(h, q.release)
	if err := q.setLimits(ctx, &queuepb.Limits{Items: uint64(o.capacity), Bytes: uint64(o.maxBytes)}); err != nil {
		_ = q.Close(ctx) // finishes in the background if ctx has ended
		return nil, h.Wrap("open", err)
	}
	return q, nil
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
	r, err := q.handle.Propose(ctx, &cmd)
	return r.item, cmp.Or(err, r.err)
}

// Put appends an item and returns its ID. It waits while the queue is full. After an error the item
// is not in the queue, unless the error matches structures.ErrOutcomeUnknown.
func (q *Queue[T]) Put(ctx context.Context, value T) (id uint64, err error) {
	data, err := q.values.Encode(value)
	if err != nil {
		return 0, q.handle.Wrap("put", err)
	}
	// A value that can never fit passes the gate, to be refused.
	enough := func(calls int) bool { return q.machine.fits(calls, len(data)) || len(data) > q.machine.maxValueBytes() }
	for {
		if err := q.puts.enter(ctx, enough); err != nil {
			return 0, q.handle.Wrap("put", err)
		}
		it, err := q.propose(ctx, queuepb.Command{Op: queuepb.Command_PUT, Value: data})
		q.puts.leave()
		if !errors.Is(err, ErrFull) {
			return it.id, q.handle.Wrap("put", err)
		}
	}
}

// TryPut is Put, but returns ErrFull instead of waiting for room.
func (q *Queue[T]) TryPut(ctx context.Context, value T) (id uint64, err error) {
	data, err := q.values.Encode(value)
	if err != nil {
		return 0, q.handle.Wrap("put", err)
	}
	it, err := q.propose(ctx, queuepb.Command{Op: queuepb.Command_PUT, Value: data})
	return it.id, q.handle.Wrap("put", err)
}

// Status describes a queue at one moment.
type Status struct {
	Ready    int   // items that wait for a consumer
	InFlight int   // items that are taken and not yet acknowledged
	Bytes    int64 // of all encoded values
	Capacity int
	MaxBytes int64
}

// Status reads the queue's size and bounds, linearizably by default.
func (q *Queue[T]) Status(ctx context.Context, level ...copycat.ReadLevel) (s Status, err error) {
	err = q.handle.Read(ctx, level, func() {
		m := q.machine
		s = Status{m.ready.Len(), m.inFlight.Len(), int64(m.bytes), int(m.limits.Items), int64(m.limits.Bytes)}
	})
	return s, q.handle.Wrap("status", err)
}

// Close returns this handle's unacknowledged items to the queue, and fails its blocked calls with
// structures.ErrClosed.
func (q *Queue[T]) Close(ctx context.Context) error { return q.leases.Close(ctx) }
