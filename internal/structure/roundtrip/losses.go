package roundtrip

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/fault"
)

// Losses is what the copy of a TypedMachine has dropped since its last Restore began. The descriptions have no values.
type Losses struct {
	// dropped describes a member that was not null, or a skipped change. A snapshot would erase it.
	dropped error
	// wrong is set if that was a change, or a member that was not zero. The copy's answers may then be wrong.
	wrong atomic.Pointer[error]
}

// Dropped implements ability.Dropper.
func (l *Losses) Dropped() error { return l.dropped }

// CheckComplete returns fault.ErrCopyIncomplete if the copy must give no answer. It is safe for concurrent use.
func (l *Losses) CheckComplete() error {
	if err := l.wrong.Load(); err != nil {
		return *err
	}
	return nil
}

func (l *Losses) noteWrong(cause error) {
	l.dropped = cause
	l.wrong.Store(new(fmt.Errorf("%w: %w; %s", fault.ErrCopyIncomplete, cause, fault.IncompleteRemedy)))
}

// NoteChange follows the decoding of a change. It omits the codec's error, which may quote a value.
func (l *Losses) NoteChange(number uint64, data []byte, shape *Shape, decodeErr error) {
	mismatch, isMismatch := errors.AsType[*json.UnmarshalTypeError](decodeErr)
	switch {
	case l.wrong.Load() != nil:
	case isMismatch && shape != nil && mismatch.Field != "": // the path of another codec may have keys
		l.noteWrong(fmt.Errorf("change %d was skipped, because its field %.200q has another type in this program", number, mismatch.Field))
	case decodeErr != nil:
		l.noteWrong(fmt.Errorf("change %d was skipped, because this program cannot decode it", number))
	default:
		l.noteUnknown(data, shape, SetInChange, func() string { return fmt.Sprint("change ", number) })
	}
}

// NoteState follows the decoding of a snapshot, which replaces all earlier losses. The caller keeps View out meanwhile.
func (l *Losses) NoteState(data []byte, shape *Shape) {
	l.dropped = nil
	if !l.noteUnknown(data, shape, SetInState, func() string { return "the state" }) {
		l.wrong.Store(nil) // not earlier: a read must never find the copy complete between two incomplete states
	}
}

// noteUnknown reports whether JSON has an unknown member that is set. The usual JSON has no unknown member, and is scanned once.
func (l *Losses) noteUnknown(data []byte, shape *Shape, set Filter, subject func() string) bool {
	describe := func(field string) error {
		return fmt.Errorf("%s has the field %.200q, which this program does not know", subject(), field)
	}
	if l.dropped == nil {
		field, found := shape.Unknown(data, NotNull)
		if !found {
			return false
		}
		l.dropped = fmt.Errorf("%w; if it is new and still unused, tag it omitzero, or omitempty for a slice or for a map that Initial makes", describe(field))
	}
	field, found := shape.Unknown(data, set)
	if found {
		l.noteWrong(describe(field))
	}
	return found
}
