// Package eventlog is an append-only log with increasing offsets, named consumers and retention by age and
// size. A change that returns an error has had no effect, unless the error matches
// structures.ErrOutcomeUnknown. See docs/structures/eventlog.md.
package eventlog

import (
	"cmp"
	"context"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// Log is a handle on a log of T. It is safe for concurrent use.
type Log[T any] struct {
	handle  *base.Handle[result]
	machine *machine
	values  base.Values[T]
}

// Open opens the named log, and creates it if necessary.
func Open[T any](ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Log[T], error) {
	o, _ := base.ApplyOptions(options{Config: base.Config{Format: format, Name: name}}, opts) // a nil option is skipped
	values, err := base.NewValues[T](o.Codec)
	if err = cmp.Or(err, o.retention.check()); err != nil {
		return nil, fmt.Errorf("eventlog: open: %w", err)
	}
	l := &Log[T]{machine: newMachine(), values: values}
	if l.handle, err = base.Open(ctx, cc, o.Config, l.machine); err != nil {
		return nil, err
	}
	if err := l.handle.Configure(ctx, func(ctx context.Context) error { return l.updateRetention(ctx, o.retention) }); err != nil {
		_ = l.Close(ctx) // finishes in the background if ctx has ended
		return nil, l.handle.Wrap("open", err)
	}
	l.handle.Offer(l.answer, nil)
	return l, nil
}

func (l *Log[T]) propose(ctx context.Context, op string, cmd eventlogpb.Command) (offset uint64, err error) {
	r, err := l.handle.Propose(ctx, &cmd)
	return r.offset, l.handle.Wrap(op, cmp.Or(err, r.err))
}

// Append adds one or more events atomically, and returns the offset of the first. A batch that exceeds
// structures.MaxCommandBytes or the log's MaxBytes is structures.ErrTooLarge.
func (l *Log[T]) Append(ctx context.Context, values ...T) (offset uint64, err error) {
	if len(values) == 0 {
		return 0, l.handle.Wrap("append", fmt.Errorf("%w: no events", structures.ErrInvalid))
	}
	encoded, err := l.encode(values)
	if err != nil {
		return 0, l.handle.Wrap("append", err)
	}
	return l.propose(ctx, "append", eventlogpb.Command{Op: eventlogpb.Command_APPEND, Values: encoded})
}

// encode stops as soon as the batch is known to be too large.
func (l *Log[T]) encode(values []T) (encoded [][]byte, err error) {
	var least, used base.Budget
	for i, value := range values {
		size := l.values.LeastSize(value)
		if err := cmp.Or(base.CheckSize("value", size, structures.MaxValueBytes), least.Take("command", size)); err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
	}
	encoded = make([][]byte, len(values))
	for i, value := range values {
		if encoded[i], err = l.values.Encode(value); err == nil {
			err = used.Take("command", len(encoded[i]))
		}
		if err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
	}
	return encoded, nil
}

// Status describes a log at one moment.
type Status struct {
	Oldest    uint64 // the oldest retained offset; equal to Next if the log is empty
	Next      uint64 // the offset that the next event gets
	Bytes     int64  // as counted toward MaxBytes
	Retention Retention
}

// Status reads the log's extent and retention, linearizably by default.
func (l *Log[T]) Status(ctx context.Context, level ...copycat.ReadLevel) (s Status, err error) {
	m := l.machine
	err = l.handle.Read(ctx, level, func() { s = Status{m.oldest(), m.next, m.records.size(), m.retention} })
	return s, l.handle.Wrap("status", err)
}

// Position returns a position that covers this handle's completed calls, for copycat.AtLeast.
func (l *Log[T]) Position() copycat.Position { return l.handle.Subscription().Position() }

// Close closes the handle, and ends its readers with structures.ErrClosed.
func (l *Log[T]) Close(ctx context.Context) error { return l.handle.Close(ctx) }
