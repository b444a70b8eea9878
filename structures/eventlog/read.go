package eventlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/copycat-replication/copycat"
)

// Oldest starts Read or Follow at the oldest retained event. The first event of a new log has offset 1.
const Oldest uint64 = 0

// ErrTruncated means that retention has dropped the event that a reader needs, or that the reader has
// seen events that a restore, a recovery or a deletion has lost. See [TruncatedError].
var ErrTruncated = errors.New("log is truncated")

// TruncatedError says where a reader can continue. It matches [ErrTruncated].
//
// A full log drops an event with each append, so the offset in the field Oldest may be gone before the reader
// uses it. A reader that retention has overtaken should continue at the constant [Oldest].
type TruncatedError struct {
	Offset uint64 // the first event that the reader missed
	Oldest uint64 // the oldest retained offset after it
}

// Error names both offsets.
func (e *TruncatedError) Error() string {
	return fmt.Sprintf("%v: offset %d is gone, the oldest is %d", ErrTruncated, e.Offset, e.Oldest)
}

// Unwrap returns [ErrTruncated].
func (e *TruncatedError) Unwrap() error { return ErrTruncated }

// Event is one element of the log.
type Event[T any] struct {
	Offset uint64
	Time   time.Time // the log time of its append
	Value  T
}

// Read yields the events from an offset to the present end of the log, linearizably by default. It never
// skips one: if retention overtakes it, it ends with a *TruncatedError. Every error ends the sequence,
// except structures.ErrDecode, which comes with the event's Offset and Time.
func (l *Log[T]) Read(ctx context.Context, from uint64, level ...copycat.ReadLevel) iter.Seq2[Event[T], error] {
	return l.events(ctx, from, level, false)
}

// Follow is Read, but waits for further events until ctx ends or the handle closes.
func (l *Log[T]) Follow(ctx context.Context, from uint64, level ...copycat.ReadLevel) iter.Seq2[Event[T], error] {
	return l.events(ctx, from, level, true)
}

func (l *Log[T]) events(ctx context.Context, from uint64, level []copycat.ReadLevel, follow bool) iter.Seq2[Event[T], error] {
	return func(yield func(Event[T], error) bool) {
		err := l.scan(ctx, from, level, follow, func(r record) bool {
			value, err := l.values.Decode(r.value)
			if err != nil {
				err = l.handle.Wrap("read", fmt.Errorf("offset %d: %w", r.offset, err))
			}
			return yield(Event[T]{r.offset, r.time(), value}, err)
		})
		if err != nil {
			yield(Event[T]{}, l.handle.Wrap("read", err))
		}
	}
}

// scan calls visit outside the replica's lock, until it returns false.
func (l *Log[T]) scan(ctx context.Context, from uint64, level []copycat.ReadLevel, follow bool, visit func(record) bool) error {
	if err := l.handle.Sync(ctx, level); err != nil {
		return err
	}
	for end := uint64(math.MaxUint64); ; {
		var page []record
		var truncated error
		var extended <-chan struct{}
		err := l.handle.ViewContext(ctx, func() {
			if !follow {
				end = min(end, l.machine.next)
			}
			from = cmp.Or(from, l.machine.oldest())
			if page, truncated = l.machine.page(from, end); follow && len(page) == 0 {
				extended = l.machine.extended.Next()
			}
		})
		if err = cmp.Or(err, truncated); err != nil {
			return err
		}
		if extended != nil {
			if err := l.handle.Await(ctx, extended); err != nil {
				return err
			}
			continue
		}
		for _, r := range page {
			if err := ctx.Err(); err != nil || !visit(r) {
				return err
			}
			from = r.offset + 1
		}
		if len(page) == 0 || from >= end {
			return nil
		}
	}
}
