package eventlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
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
	return l.handle.Wrap(fmt.Sprintf("consume as %q", name), l.consume(ctx, name, handle))
}

func (l *Log[T]) consume(ctx context.Context, name string, handle func(context.Context, Event[T]) error) (err error) {
	if err := l.handle.RequireFor(ctx, base.V3, "Log.Consume"); err != nil {
		return err
	}
	var from consumer
	if err := l.handle.Read(ctx, nil, func() { from, _ = l.machine.consumers.Get(consumer{name: name}) }); err != nil {
		return err
	}
	work, p := startProgress(ctx, l.handle, name, from.offset)
	defer func() { err = withCause(withCause(err, ctx.Err()), p.finish(ctx)) }()

	var failed error
	ended := l.scan(work, from.offset, []copycat.ReadLevel{copycat.LocalRead}, true, func(r record) bool {
		p.advance(r.offset) // a new consumer must notice if retention drops this event before it has succeeded
		value, err := l.values.Decode(r.value)
		if err == nil {
			err = handle(work, Event[T]{r.offset, r.time(), value})
		}
		if err != nil {
			failed = fmt.Errorf("offset %d: %w", r.offset, err)
			return false
		}
		p.advance(r.offset + 1)
		return true
	})
	err = withCause(failed, ended)
	if interrupted := work.Err() != nil && ctx.Err() == nil; !interrupted {
		return err
	}
	if errors.Is(err, context.Canceled) { // the caller has cancelled nothing
		return context.Cause(work)
	}
	return withCause(err, context.Cause(work))
}

// withCause returns an error that matches both arguments, either of which may be nil.
func withCause(err, cause error) error {
	switch {
	case cause == nil || errors.Is(err, cause):
		return err
	case err == nil:
		return cause
	}
	return fmt.Errorf("%w; %w", err, cause)
}
