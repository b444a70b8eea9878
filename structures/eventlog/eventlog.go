// Package eventlog is an append-only log with increasing offsets, named consumers and retention by age and
// size. A change that returns an error has had no effect, unless the error matches
// structures.ErrOutcomeUnknown. See docs/structures/eventlog.md.
package eventlog

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// Log is a handle on a log of T. It is safe for concurrent use.
type Log[T any] struct {
	handle  *base.Handle[result]
	machine *machine
	values  base.Values[T]
	hints   *hints     // the machine's
	gate    *base.Gate // for the appends that wait

	// unstoredChoice is set if the program has chosen DefaultMaxBytes, until the feature level lets the log store that.
	unstoredChoice atomic.Bool
	narrowing      atomic.Bool // an append is in narrow
}

// Open opens the named log, and creates it if necessary.
func Open[T any](ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Log[T], error) {
	o, _ := base.ApplyOptions(options{Config: base.Config{Format: format, Name: name}}, opts) // a nil option is skipped
	values, err := base.NewValues[T](o.Codec)
	if err = cmp.Or(err, o.retention.check()); err != nil {
		return nil, fmt.Errorf("eventlog: open: %w", err)
	}
	l := &Log[T]{machine: newMachine(), values: values}
	l.hints = l.machine.hints
	if l.handle, err = base.Open(ctx, cc, o.Config, l.machine); err != nil {
		return nil, err
	}
	l.gate = base.NewGate(l.handle.Replica)
	if err := l.handle.Configure(ctx, func(ctx context.Context) error { return l.configure(ctx, o.retention) }); err != nil {
		_ = l.Close(ctx) // finishes in the background if ctx has ended
		return nil, l.handle.Wrap("open", err)
	}
	l.handle.Offer(l.answer, nil)
	return l, nil
}

// keepFeature names what needs format version 6.
const keepFeature = "an event log's retention for consumers (automatic)"

// propose commits a command, together with a policy if the feature level allows that.
func (l *Log[T]) propose(ctx context.Context, version byte, cmd eventlogpb.Command, policy eventlogpb.Policy) (offset uint64, err error) {
	if policy != eventlogpb.Policy_UNDECIDED && l.handle.TryUpgrade(ctx, base.V6, keepFeature) {
		version, cmd.Policy = base.V6, policy
	}
	r, err := l.handle.ProposeAs(ctx, version, &cmd)
	if err = cmp.Or(err, r.err); err == nil && cmd.Policy == eventlogpb.Policy_DROP {
		l.unstoredChoice.Store(false)
	}
	return r.offset, err
}

// Status describes a log at one moment.
type Status struct {
	Oldest uint64 // the oldest retained offset; equal to Next if the log is empty
	Next   uint64 // the offset that the next event gets
	Bytes  int64  // as counted toward MaxBytes
	// Retention can be passed to SetRetention. So its MaxBytes is zero while the log has DefaultMaxBytes without
	// anyone's choice, and drops no unprocessed events.
	Retention Retention
}

// Status reads the log's extent and retention, linearizably by default.
func (l *Log[T]) Status(ctx context.Context, level ...copycat.ReadLevel) (s Status, err error) {
	m := l.machine
	err = l.handle.Read(ctx, level, func() { s = Status{m.oldest(), m.next, m.records.size(), l.chosenRetention()} })
	return s, l.handle.Wrap("status", err)
}

// Position returns a position that covers this handle's completed calls, for copycat.AtLeast.
func (l *Log[T]) Position() copycat.Position { return l.handle.Subscription().Position() }

// Close closes the handle, and ends its readers with structures.ErrClosed.
func (l *Log[T]) Close(ctx context.Context) error { return l.handle.Close(ctx) }
