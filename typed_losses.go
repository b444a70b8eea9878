package copycat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/roundtrip"
)

// losses is what the copy of a TypedMachine has dropped since its last Restore began. The descriptions have no values.
type losses struct {
	// dropped describes a member that was not null, or a skipped change. A snapshot would erase it.
	dropped error
	// wrong is set if that was a change, or a member that was not zero. The copy's answers may then be wrong.
	wrong atomic.Pointer[error]
}

// Dropped implements ability.Dropper.
func (l *losses) Dropped() error { return l.dropped }

// checkComplete returns ErrCopyIncomplete if the copy must give no answer. It is safe for concurrent use.
func (l *losses) checkComplete() error {
	if err := l.wrong.Load(); err != nil {
		return *err
	}
	return nil
}

func (l *losses) noteWrong(cause error) {
	l.dropped = cause
	l.wrong.Store(new(fmt.Errorf("%w: %w; %s", ErrCopyIncomplete, cause, fault.IncompleteRemedy)))
}

// noteChange follows the decoding of a change. It omits the codec's error, which may quote a value.
func (l *losses) noteChange(number uint64, data []byte, shape *roundtrip.Shape, decodeErr error) {
	mismatch, isMismatch := errors.AsType[*json.UnmarshalTypeError](decodeErr)
	switch {
	case l.wrong.Load() != nil:
	case isMismatch && mismatch.Field != "":
		l.noteWrong(fmt.Errorf("change %d was skipped, because its field %.200q has another type in this program", number, mismatch.Field))
	case decodeErr != nil:
		l.noteWrong(fmt.Errorf("change %d was skipped, because this program cannot decode it", number))
	default:
		l.noteUnknown(data, shape, roundtrip.SetInChange, func() string { return fmt.Sprint("change ", number) })
	}
}

// noteState follows the decoding of a snapshot, which replaces all earlier losses. The caller keeps View out meanwhile.
func (l *losses) noteState(data []byte, shape *roundtrip.Shape) {
	l.dropped = nil
	if !l.noteUnknown(data, shape, roundtrip.SetInState, func() string { return "the state" }) {
		l.wrong.Store(nil) // not earlier: a read must never find the copy complete between two incomplete states
	}
}

// noteUnknown reports whether JSON has an unknown member that is set. The usual JSON has no unknown member, and is scanned once.
func (l *losses) noteUnknown(data []byte, shape *roundtrip.Shape, set roundtrip.Filter, subject func() string) bool {
	describe := func(field string) error {
		return fmt.Errorf("%s has the field %.200q, which this program does not know", subject(), field)
	}
	if l.dropped == nil {
		field, found := shape.Unknown(data, roundtrip.NotNull)
		if !found {
			return false
		}
		l.dropped = describe(field)
	}
	field, found := shape.Unknown(data, set)
	if found {
		l.noteWrong(describe(field))
	}
	return found
}

type completenessChecker interface{ checkComplete() error }

// completeReads fails the reads of a TypedMachine's subscription, except local ones, if they end on an incomplete copy.
type completeReads struct {
	engineSubscription
	machine completenessChecker
	id      ID
}

func (r completeReads) after(waitErr error) error {
	if err := r.machine.checkComplete(); err != nil && waitErr == nil {
		return fmt.Errorf("structure %s: %w", r.id, err)
	}
	return waitErr
}

func (r completeReads) ReadBarrier(ctx context.Context) error {
	return r.after(r.engineSubscription.ReadBarrier(ctx))
}

func (r completeReads) ReadFresh(ctx context.Context, bound time.Duration) error {
	return r.after(r.engineSubscription.ReadFresh(ctx, bound))
}

func (r completeReads) ReadAtLeast(ctx context.Context, p Position) error {
	err := r.engineSubscription.ReadAtLeast(ctx, p)
	if p == (Position{}) { // LocalRead
		return err
	}
	return r.after(err)
}

func (r completeReads) ReadTime(ctx context.Context) (time.Time, error) {
	now, err := r.engineSubscription.ReadTime(ctx)
	return now, r.after(err)
}
