package eventlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// Consume calls handle for each event from the named consumer's stored offset on, in order, and waits for more.
// It stores the offset in the background, within a second, and never past an event whose handler has not returned
// nil. So processing is at least once, and as fast as the handler. It needs feature level 3.
//
// Consume returns when the handler fails, when ctx ends or the handle stops, and at an event that is truncated
// (*TruncatedError) or cannot be decoded (structures.ErrDecode). The error matches that cause, and the next call
// resumes at that event, unless [Log.SetOffset] skips it. The handler's context ends with ctx or the handle.
//
// Consume stores the offset before it returns, also if the handler panics. Without a quorum it waits three seconds
// for that. Storing then continues in the background, and the error also matches structures.ErrOutcomeUnknown.
//
// A handler that gives up because ctx has ended must return an error, such as its context's.
//
// The node's Shutdown and Leave also stop Consume. A running handler gets one second to finish, and is then cancelled
// and gets two more seconds to return. Consume's error matches structures.ErrClosed, or ctx's if that has ended too.
// When the node or Consume itself has cancelled the handler, its event is delivered again whatever the handler returns,
// unless ctx is still live and the handler has never looked at its context.
//
// Consumers of one name do not exclude each other. To run one at a time, use a lock or an election.
func (l *Log[T]) Consume(ctx context.Context, name string, handle func(context.Context, Event[T]) error) error {
	if handle == nil {
		return l.handle.Wrap("consume", fmt.Errorf("%w: nil function", structures.ErrInvalid))
	}
	if err := base.CheckKey("consumer name", name); err != nil {
		if !errors.Is(err, structures.ErrInvalid) { // too long
			err = fmt.Errorf("%w: %w", structures.ErrInvalid, err)
		}
		return l.handle.Wrap("consume", err)
	}
	op := fmt.Sprintf("consume as %q", name)
	return l.handle.Consume(ctx, op, func(c *base.Consumer) error { return l.handle.Wrap(op, l.consume(c, name, handle)) })
}

func (l *Log[T]) consume(c *base.Consumer, name string, handle func(context.Context, Event[T]) error) (err error) {
	if err := l.handle.RequireFor(c.Intake, base.V3, "Log.Consume"); err != nil {
		return err
	}
	registered, err := l.register(c.Intake, name)
	if err != nil {
		return base.WithCause(err, c.Cause())
	}
	level := copycat.Linearizable
	if registered { // the copy has applied all that was committed before that change
		level = copycat.LocalRead
	}
	var from consumer
	var oldest uint64
	err = l.handle.Read(c.Intake, []copycat.ReadLevel{level}, func() {
		from, _ = l.machine.consumers.Get(consumer{name: name})
		oldest = l.machine.oldest()
	})
	if err != nil {
		return err
	}
	p := startProgress(c, l.handle, name, from.offset)
	defer func() { err = base.WithCause(base.WithCause(err, c.Err()), p.finish(c.Handlers)) }()
	if from.offset == Oldest {
		// Store the start even if no event arrives, so that the next call notices what retention has dropped.
		// The scan still resolves Oldest itself, because a full log may drop this offset at any moment.
		p.advance(oldest)
	}

	var current atomic.Uint64 // the offset that the handler has
	defer l.handle.NewWatchdog(1).Watch(c.Handlers, func() slog.Attr { return slog.Group("consumer", "name", name, "offset", current.Load()) })()

	var failed error
	work := c.ForHandler(c.Handlers)
	ended := l.scan(c.Intake, from.offset, []copycat.ReadLevel{copycat.LocalRead}, true, func(r record) bool {
		if c.IsStopping() {
			return false
		}
		p.advance(r.offset) // a new consumer must notice if retention drops this event before it has succeeded
		value, err := l.values.Decode(r.value)
		if err == nil {
			current.Store(r.offset)
			err = handle(work, Event[T]{r.offset, r.time(), value})
		}
		if err != nil {
			failed = fmt.Errorf("offset %d: %w", r.offset, err)
			return false
		}
		if c.IsInterrupted() {
			return false
		}
		p.advance(r.offset + 1)
		return true
	})
	err = base.WithCause(failed, ended)
	cause := c.Cause()
	if cause != nil && errors.Is(err, context.Canceled) { // the caller has cancelled nothing
		return cause
	}
	return base.WithCause(err, cause)
}

// register stores Oldest for a consumer that has not started, if the log may keep events for it. A full log would
// drop any other offset before it is stored, and the consumer would then hold nothing back.
// It reports whether the copy has applied that change.
func (l *Log[T]) register(ctx context.Context, name string) (needed bool, err error) {
	err = l.handle.View(func() {
		stored, _ := l.machine.consumers.Get(consumer{name: name})
		needed = stored.offset == Oldest && l.machine.mayKeep()
	})
	if err != nil || !needed {
		return false, err
	}
	err = l.proposeConsumer(ctx, base.V3, eventlogpb.Command_COMMIT_OFFSET, name, Oldest)
	if errors.Is(err, copycat.ErrNoResult) { // it is committed, typically inside a snapshot
		return false, nil
	}
	return true, err
}
