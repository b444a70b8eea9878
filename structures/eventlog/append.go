package eventlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// FullError means that the log is full of events that a consumer has not processed. Nothing was appended.
// It matches structures.ErrFull.
type FullError struct {
	Consumer string // the one that is furthest behind
	Bytes    int64  // that it has not processed
}

// Error names the consumer and the remedy.
func (e *FullError) Error() string {
	return fmt.Sprintf("%v: consumer %q has not processed %d MiB; run it, move or delete it with copycat consumers, "+
		"or choose a Retention.MaxBytes with SetRetention, which drops unprocessed events", structures.ErrFull, e.Consumer, e.Bytes>>20)
}

// Unwrap returns structures.ErrFull.
func (e *FullError) Unwrap() error { return structures.ErrFull }

// Append adds one or more events atomically, and returns the offset of the first. A batch that exceeds
// structures.MaxCommandBytes or the log's MaxBytes is structures.ErrTooLarge.
//
// It waits while the log is full of events that a consumer has not processed: see [Retention]. If ctx ends meanwhile,
// the error also matches a *FullError.
func (l *Log[T]) Append(ctx context.Context, values ...T) (offset uint64, err error) {
	encoded, err := l.encode(values)
	if err != nil {
		return 0, l.handle.Wrap("append", err)
	}
	// It must not overtake the appends that wait, unless it carries the choice that ends their wait.
	if !l.hints.tight.Load() || l.unstoredChoice.Load() {
		if offset, err = l.tryAppend(ctx, encoded); !errors.Is(err, structures.ErrFull) {
			return offset, l.handle.Wrap("append", err)
		}
	}
	offset, err = l.appendInTurn(ctx, encoded)
	return offset, l.handle.Wrap("append", err)
}

// TryAppend is Append, but returns a *FullError instead of waiting for a consumer.
func (l *Log[T]) TryAppend(ctx context.Context, values ...T) (offset uint64, err error) {
	encoded, err := l.encode(values)
	if err == nil {
		offset, err = l.tryAppend(ctx, encoded)
	}
	return offset, l.handle.Wrap("append", err)
}

func (l *Log[T]) tryAppend(ctx context.Context, values [][]byte) (offset uint64, err error) {
	if l.hints.tooWide.Load() {
		l.narrow(ctx)
	}
	return l.propose(ctx, base.V1, eventlogpb.Command{Op: eventlogpb.Command_APPEND, Values: values}, l.duePolicy(l.hints.hasConsumers.Load()))
}

// appendInTurn proposes only while the local state has room, so a full log costs no commits.
func (l *Log[T]) appendInTurn(ctx context.Context, values [][]byte) (offset uint64, err error) {
	m, size := l.machine, int64(batchBytes(values))
	mayAppend := func(calls int) bool {
		neverFits := size > m.retention.MaxBytes
		return neverFits || m.hasRoom(int64(calls)*size)
	}
	for {
		if err := l.gate.Enter(ctx, mayAppend); err != nil {
			return 0, l.explainWait(err)
		}
		offset, err = l.tryAppend(ctx, values)
		if l.gate.Leave(); !errors.Is(err, structures.ErrFull) {
			return offset, err
		}
	}
}

// explainWait names the consumer for which an append has waited in vain.
func (l *Log[T]) explainWait(err error) error {
	_ = l.handle.View(func() { // err says why a handle has stopped
		if l.hints.tight.Load() {
			err = base.WithCause(err, l.machine.fullError())
		}
	})
	return err
}

// batchBytes returns what a batch counts toward MaxBytes.
func batchBytes(values [][]byte) (size int) {
	for _, value := range values {
		size += len(value) + EventOverhead
	}
	return size
}

// encode stops as soon as the batch is known to be too large.
func (l *Log[T]) encode(values []T) (encoded [][]byte, err error) {
	if len(values) == 0 {
		return nil, fmt.Errorf("%w: no events", structures.ErrInvalid)
	}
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
