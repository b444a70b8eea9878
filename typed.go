package copycat

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/roundtrip"
	"github.com/copycat-replication/copycat/internal/structure/typed"
)

// ErrCodec means that a Codec could not encode or decode a value. It wraps the codec's error.
var ErrCodec = fault.ErrCodec

// ErrCopyIncomplete means that the copy of a TypedMachine has dropped a value or skipped a change that this version of the
// program does not know, so that its answer could be wrong. The text names the field or the change. See TypedMachine.DiscardUnknown.
var ErrCopyIncomplete = fault.ErrCopyIncomplete

// TypedMachine describes a state machine with state S, changes C and results R. Only Apply is required.
// Changes wait while a snapshot copies the whole state, so implement StateMachine for a large one. They also wait while
// it is encoded, unless the codec is JSONCodec and the state is plain data: maps, slices and pointers in exported fields,
// times, and values without references. Interfaces, locks, recursive types and your own types with JSON or text methods are not plain data.
//
// It has no timers and receives no session events: Apply runs only when a change commits. To act at a deadline,
// or when a session ends, implement StateMachine with [TimerHandler] or [SessionObserver].
//
// To import a state, encode it with the StateCodec, and pass the bytes to [CreateFromSnapshot].
type TypedMachine[S, C, R any] struct {
	// Apply makes one change, under the rules of StateMachine.Apply. c.First and c.Position are its own.
	//
	// The result may refer to the state: Propose returns a deep copy of it, whose mutexes are unlocked. These parts are not
	// copied, so the caller must not change state that it reaches through them:
	//   - errors that are pointers or other comparable values, so that errors.Is finds a sentinel;
	//   - functions, channels, unsafe and atomic pointers, sockets, and the structs of the packages context, log, log/slog,
	//     os, reflect, regexp, sync, time, unique and weak, except that a *time.Time is copied;
	//   - a pointer to a struct with a sync.WaitGroup or sync.Cond;
	//   - a pointer to a struct with a lock and unexported fields, such as a sql.DB. It is copied if it has a method that
	//     encodes it as JSON or text, or if it has exported fields and the others hold only numbers, booleans and strings.
	Apply func(state *S, change C, c Commit) R
	// Initial returns the state of a new structure. The default is the zero value. With JSON, a field that a snapshot
	// lacks is restored as zero, except that a map is made if Initial makes it. A field tagged `json:"-"` is always zero.
	//
	// The log is never replayed on data that only Initial has, because an edit of that data would rewrite history. So a
	// copy does not load if Initial gives entries to a map that the snapshot lacks, or returns any data for a structure that
	// began without a state. Set such data with a change instead.
	Initial func() S
	// StateCodec must keep all of the state. The default is DefaultCodec. A state that JSONCodec would refuse or convert
	// gets no snapshot: Errors reports ErrCodec with the field, and new copies apply the log instead. Examples are an int in
	// an `any`, a time in a named zone with summer time, and two pointers, maps or slices that share memory.
	//
	// A type with its own methods for JSON or text must come back with equal fields, also unexported ones, unless its
	// method Equal or Cmp finds the two values equal. A time in the Local zone is accepted, and restored in UTC or a fixed zone.
	StateCodec Codec[S]
	// ChangeCodec is DefaultCodec by default. A copy skips a change that it cannot decode: see DiscardUnknown.
	ChangeCodec Codec[C]
	// Digest is how the copies are compared: see Digester. A function that returns nil turns the comparison off.
	//
	// The default hashes the data that JSON stores, without time zones and fields that are zero or empty. It ignores
	// an integer that a type's own method replaces with a name, because that may be an ID that differs between processes.
	// It is also equal for some different values of a type with its own methods, such as the big.Rat values 2/3 and 3/2.
	// There is no default with DiscardUnknown, or with a StateCodec other than JSONCodec.
	Digest func(state *S) []byte
	// DiscardUnknown lets snapshots erase the data that this version of the program does not know. Set it to remove
	// a field on purpose.
	//
	// Without it, a copy is incomplete once it has skipped a change that it cannot decode, or dropped a JSON field that
	// is not null. It raises ConditionCopyIncomplete, and produces no snapshot. Unless all that it has dropped was zero or empty,
	// it also fails Propose and all reads but LocalRead with ErrCopyIncomplete. Send still works.
	// Fields are not checked with another codec, or inside a type that has its own JSON methods.
	DiscardUnknown bool
}

// Typed is the subscription of a TypedMachine. It is safe for concurrent use.
type Typed[S, C, R any] struct {
	*Subscription
	machine *typed.Copy[S, C, R]
}

// Subscribe is SubscribeWith for a new copy of the state.
func (m TypedMachine[S, C, R]) Subscribe(ctx context.Context, cc CopyCat, id *ID, opts ...SubscribeOption) (*Typed[S, C, R], error) {
	if m.Apply == nil {
		return nil, fmt.Errorf("structure %s: TypedMachine.Apply: %w", id, ErrNoProvider)
	}
	machine := m.newCopy()
	sub, err := SubscribeWith(ctx, cc, id, machine, opts...)
	if err != nil {
		return nil, err
	}
	return &Typed[S, C, R]{sub, machine}, nil
}

func (m TypedMachine[S, C, R]) newCopy() *typed.Copy[S, C, R] {
	spec := typed.Spec[S, C, R]{
		Apply: m.Apply, Initial: m.Initial, Digest: m.Digest, DiscardUnknown: m.DiscardUnknown,
		StateCodec: cmp.Or(m.StateCodec, DefaultCodec[S]()), ChangeCodec: cmp.Or(m.ChangeCodec, DefaultCodec[C]()),
	}
	_, spec.StateIsJSON = spec.StateCodec.(JSONCodec[S])
	_, spec.ChangeIsJSON = spec.ChangeCodec.(JSONCodec[C])
	spec.ChangeIsDefault = m.ChangeCodec == nil
	return typed.NewCopy(spec)
}

// Propose is Subscription.Propose. After ErrCodec the change has had no effect. ErrCopyIncomplete comes with
// ErrNeverCommitted, or with ErrNoResult if the copy became incomplete while the change was being committed.
func (t *Typed[S, C, R]) Propose(ctx context.Context, change C) (result R, err error) {
	data, err := t.machine.Encode(change)
	if err != nil {
		return result, err
	}
	if err := t.machine.CheckComplete(); err != nil {
		return result, &ProposalError{Structure: t.id, Proposal: data, Err: fmt.Errorf("%w: %w", ErrNeverCommitted, err)}
	}
	defer t.machine.AwaitResult(data)()
	applied, err := t.sub.ProposeAndWait(ctx, data)
	r, _ := applied.(typed.Result[R])
	if errors.Is(r.Err, ErrCopyIncomplete) {
		return result, &ProposalError{Structure: t.id, Proposal: data, Err: fmt.Errorf("%w: %w", ErrNoResult, r.Err)}
	}
	return r.Value, cmp.Or(err, r.Err)
}

// Send is Subscription.Send. After ErrCodec the change was not proposed.
func (t *Typed[S, C, R]) Send(ctx context.Context, change C) error {
	data, err := t.machine.Encode(change)
	if err != nil {
		return err
	}
	return t.sub.Send(ctx, data)
}

// View calls read once the state is as current as level requires. Changes wait meanwhile. read must
// not change the state, keep references into it, or call t. The errors are those of Subscription.Read, and ErrCopyIncomplete.
//
// At every level, View also waits while Apply runs, or while Apply waits for another View. If ctx ends meanwhile,
// View returns its error and does not call read.
func (t *Typed[S, C, R]) View(ctx context.Context, level ReadLevel, read func(state S)) error {
	if read == nil {
		return fmt.Errorf("%w: View needs a function", ErrInvalidOptions)
	}
	if err := t.Read(ctx, level); err != nil {
		return err
	}
	if err := t.machine.View(ctx, level != LocalRead, read); err != nil {
		return fmt.Errorf("structure %s: %w", t.id, err)
	}
	return nil
}

// Codec converts values to bytes and back. Its methods must be safe for concurrent use, and their
// results must share no memory with their arguments.
type Codec[T any] interface {
	Encode(value T) ([]byte, error)
	Decode(data []byte) (T, error)
}

// DefaultCodec stores []byte and string as they are, and every other type as JSON.
func DefaultCodec[T any]() Codec[T] {
	if c, ok := any(bytesCodec{}).(Codec[T]); ok {
		return c
	}
	if c, ok := any(stringCodec{}).(Codec[T]); ok {
		return c
	}
	return JSONCodec[T]{}
}

// JSONCodec is the Codec of encoding/json. Encode refuses a value that would lose data, and names the field: an unexported
// field that is not zero, invalid UTF-8, a number in an `any` that a float64 would round, a value in any other interface type,
// a big.Float that would lose digits, or a field that another one hides. It does not check fields tagged `json:"-"`, the locks
// of package sync, or the internal fields of a generated protobuf message.
//
// A type's own methods for JSON or text may round or normalize a value, and leave out unexported fields. Encode refuses the
// value if an exported field, or one that the methods write, comes back as zero. JSON calls no encoding method with a pointer
// receiver on the values of a map, so store pointers there.
//
// A time comes back with its instant and offset, in UTC or a fixed zone, and never in the host's Local zone. If a type's own
// methods write no offset, as with a Unix time, it comes back in UTC. Such methods must not use Local or parse a zone's
// abbreviation, such as "CET", because each host would read another time.
//
// An `any` comes back as JSON's own types, such as float64 for a number, an empty map with omitempty as nil, an unset json.RawMessage as null,
// and two pointers to one object as two objects. A state must not need such conversions: see TypedMachine.StateCodec.
type JSONCodec[T any] struct{}

// Encode implements Codec.
func (JSONCodec[T]) Encode(value T) ([]byte, error) {
	return roundtrip.Marshal(value)
}

// Decode implements Codec.
func (JSONCodec[T]) Decode(data []byte) (T, error) {
	var value, zero T
	if err := roundtrip.Unmarshal(data, &value); err != nil {
		return zero, err
	}
	return value, nil
}

// bytesCodec never returns nil, which is not a valid proposal.
type bytesCodec struct{}

func (bytesCodec) Encode(value []byte) ([]byte, error) { return append([]byte{}, value...), nil }
func (bytesCodec) Decode(data []byte) ([]byte, error)  { return append([]byte{}, data...), nil }

type stringCodec struct{}

func (stringCodec) Encode(value string) ([]byte, error) { return []byte(value), nil }
func (stringCodec) Decode(data []byte) (string, error)  { return string(data), nil }
