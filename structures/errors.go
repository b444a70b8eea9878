package structures

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
)

// Size limits in bytes. Config.MaxProposalBytes also bounds each call as a whole.
const (
	// MaxKeyBytes bounds a key or a name.
	MaxKeyBytes = 4 << 10
	// MaxValueBytes bounds an encoded value. kv.WithMaxValueBytes and value.WithMaxValueBytes replace it.
	MaxValueBytes = 1 << 20
	// MaxCommandBytes bounds an encoded batch or transaction, unless one value under a map's own limit needs more.
	MaxCommandBytes = 4 << 20
)

// Errors that any structure may return. Test for them with errors.Is.
var (
	// ErrWrongKind means that the name belongs to another kind of structure. See [KindError].
	ErrWrongKind = errors.New("wrong kind of structure")
	// ErrTooLarge means that the call exceeded a size limit and changed nothing. See [SizeError].
	ErrTooLarge = errors.New("too large")
	// ErrInvalid means that an argument or option is invalid. The call changed nothing.
	ErrInvalid = errors.New("invalid argument")
	// ErrEncode means that the codec rejected a value. The call changed nothing.
	ErrEncode = errors.New("cannot encode value")
	// ErrDecode means that this handle's codec cannot read a stored value. The value stays as it is.
	ErrDecode = errors.New("cannot decode value")
	// ErrUnknownField means that a transaction or a conditional write would erase a JSON field of a stored value, which
	// this handle's type lacks. The text names the field. The call changed nothing. See kv.WithDiscardUnknown.
	ErrUnknownField = errors.New("the write would erase a field that this program does not know")
	// ErrNewerVersion means that a newer release wrote to the structure in a format that this one cannot
	// read. The handle has stopped.
	ErrNewerVersion = errors.New("structure was written by a newer version")
	// ErrOutcomeUnknown means that a change may or may not have taken effect.
	ErrOutcomeUnknown = copycat.ErrOutcomeUnknown
	// ErrClosed means that the handle or its node is closed.
	ErrClosed = copycat.ErrClosed
)

// KindError reports an attempt to open a structure as another kind. It matches [ErrWrongKind].
type KindError struct {
	Want string // the kind that the caller asked for, such as "kv"
	Have string // the structure's kind; empty for an application's own state machine
}

// Error names both kinds.
func (e *KindError) Error() string {
	if e.Have == "" {
		return fmt.Sprintf("%v: want %s, have an application's own structure", ErrWrongKind, e.Want)
	}
	return fmt.Sprintf("%v: want %s, have %s", ErrWrongKind, e.Want, e.Have)
}

// Unwrap returns [ErrWrongKind].
func (e *KindError) Unwrap() error { return ErrWrongKind }

// SizeError reports which limit a call exceeded. It matches [ErrTooLarge].
type SizeError struct {
	What        string // such as "key" or "value"
	Size, Limit int    // in bytes
}

// Error names the size and the limit.
func (e *SizeError) Error() string {
	return fmt.Sprintf("%s is %v: %d bytes, at most %d", e.What, ErrTooLarge, e.Size, e.Limit)
}

// Unwrap returns [ErrTooLarge].
func (e *SizeError) Unwrap() error { return ErrTooLarge }
