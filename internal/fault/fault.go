// Package fault declares the root package's errors that belong to no layer, so that internal packages
// can return them.
package fault

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/fault/quorum"
)

// The root package documents each of these.
var (
	ErrReadDelayTooShort = errors.New("the read delay is too short for local reads")

	ErrClockSkew       = errors.New("clock skew")
	ErrCodec           = errors.New("codec failed")
	ErrConfig          = errors.New("invalid configuration")
	ErrAddressInUse    = errors.New("address in use")
	ErrListen          = errors.New("cannot listen")
	ErrNoOtherNode     = errors.New("no other node can take the replicas of this one")
	ErrNotDelivered    = errors.New("call not delivered")
	ErrUnreachable     = errors.New("peer unreachable")
	ErrNoQuorum        = quorum.ErrLost
	ErrUnderReplicated = errors.New("under-replicated")
	ErrNoReplica       = errors.New("no usable replica on this node")

	ErrPromotionRefused = errors.New("promotion refused")

	ErrExistingData = errors.New("the subscriber has data that the structure lacks, and that data is unchanged " +
		"(if it is only a copy, start without it; otherwise import it with copycat.CreateFromSnapshot, under a new name if the structure is in use)")
)

// ErrNoBase means that a structure exists, but no subscriber has given it an initial state.
var ErrNoBase = errors.New("no program has opened the structure yet")

// ErrCallerWaits accompanies ErrSlowConsumer while a call waits for the stalled subscriber.
var ErrCallerWaits = errors.New("a Propose or ReadBarrier is waiting too, and cannot return if the loop or the state machine has called it")

// Config returns an ErrConfig with a formatted cause.
func Config(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrConfig, fmt.Errorf(format, args...))
}

// Also returns an error with the text of err that matches sentinel too.
func Also(err, sentinel error) error { return also{err, sentinel} }

type also struct {
	error
	sentinel error
}

func (e also) Unwrap() error        { return e.error }
func (e also) Is(target error) bool { return target == e.sentinel }

// ErrCopyIncomplete is copycat.ErrCopyIncomplete.
var ErrCopyIncomplete = errors.New("the copy is incomplete")

// IncompleteRemedy says what to do about a copy that has dropped data that its program does not know.
const IncompleteRemedy = "finish the deploy, or roll back to a version that knows the data; " +
	"to remove a field on purpose, set TypedMachine.DiscardUnknown: see docs/guide/changing-your-program.md"
