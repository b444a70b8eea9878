package copycat

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/node"
)

// ErrCodec means that a Codec could not encode or decode a value. It wraps the codec's error.
var ErrCodec = errors.New("codec failed")

// TypedMachine describes a state machine with state S, changes C and results R. Only Apply is required.
// A snapshot encodes the whole state while changes wait, so implement StateMachine for a large one.
//
// It has no timers and receives no session events: Apply runs only when a change commits. To act at a deadline,
// or when a session ends, implement StateMachine with [TimerHandler] or [SessionObserver].
type TypedMachine[S, C, R any] struct {
	// Apply makes one change, under the rules of StateMachine.Apply. c.First and c.Position are its own.
	Apply func(state *S, change C, c Commit) R
	// Initial returns the state of a new structure. The default is the zero value. With JSON, a snapshot that is
	// older than a map field restores it with the entries that Initial gives it, which must be the same in every process.
	// Such a map is restored empty if it is tagged omitempty or omitzero. A field tagged `json:"-"` is restored as zero.
	//
	// Give a map that you add to an existing structure no entries here, and set them with a change. The log is
	// replayed on those entries, so a later edit of them rewrites history and can drop acknowledged changes.
	Initial func() S
	// StateCodec must keep all of the state. The default is DefaultCodec. A state that JSONCodec would
	// not bring back exactly, such as one with an int in an `any` or with an unexported field that is not
	// tagged `json:"-"`, gets no snapshot: Errors reports ErrCodec, and new copies apply the log instead.
	StateCodec Codec[S]
	// ChangeCodec is DefaultCodec by default. A copy skips a change that it cannot decode: see DiscardUnknown.
	ChangeCodec Codec[C]
	// Digest, if set, enables divergence detection. See Digester.
	Digest func(state *S) []byte
	// DiscardUnknown lets snapshots erase the data that this version of the program does not know. Set it to remove
	// a field on purpose.
	//
	// Without it, a copy is incomplete once it has skipped a change that it cannot decode, or dropped a JSON field that
	// has a value. It keeps running, raises ConditionCopyIncomplete, and leaves snapshots to other subscribers. If none
	// of them can produce one, it does so after 448 MiB of further changes, or when a disk is nearly full, a key is rotated or
	// a replica cannot continue otherwise. Fields are not checked with another codec, or inside a type that has its own JSON methods.
	DiscardUnknown bool
}

// Typed is the subscription of a TypedMachine. It is safe for concurrent use.
type Typed[S, C, R any] struct {
	*Subscription
	machine *typedCopy[S, C, R]
}

// Subscribe is SubscribeWith for a new copy of the state.
func (m TypedMachine[S, C, R]) Subscribe(ctx context.Context, cc CopyCat, id *ID, opts ...SubscribeOption) (*Typed[S, C, R], error) {
	if m.Apply == nil {
		return nil, fmt.Errorf("structure %s: TypedMachine.Apply: %w", id, ErrNoProvider)
	}
	machine := newTypedCopy(m)
	sub, err := SubscribeWith(ctx, cc, id, machine, opts...)
	if err != nil {
		return nil, err
	}
	if sub != nil { // cc may be a mock
		machine.newMaps.LogTo(node.Logger(sub).With("structure", id.String()))
	}
	return &Typed[S, C, R]{sub, machine}, nil
}

// Propose is Subscription.Propose. After ErrCodec the change has had no effect.
func (t *Typed[S, C, R]) Propose(ctx context.Context, change C) (result R, err error) {
	data, err := t.encode(change)
	if err != nil {
		return result, err
	}
	applied, err := t.Subscription.Propose(ctx, data)
	r, _ := applied.(typedResult[R])
	return r.value, cmp.Or(err, r.err)
}

// Send is Subscription.Send. After ErrCodec the change was not proposed.
func (t *Typed[S, C, R]) Send(ctx context.Context, change C) error {
	data, err := t.encode(change)
	if err != nil {
		return err
	}
	return t.Subscription.Send(ctx, data)
}

// encode refuses a change that the program cannot decode, which would make all its copies incomplete.
func (t *Typed[S, C, R]) encode(change C) ([]byte, error) {
	data, err := t.machine.spec.ChangeCodec.Encode(change)
	if err != nil {
		return nil, fmt.Errorf("%w: encode change: %w", ErrCodec, err)
	}
	if data == nil {
		data = []byte{}
	}
	if _, isJSON := t.machine.spec.ChangeCodec.(JSONCodec[C]); !isJSON { // JSONCodec.Encode has decoded it already
		_, err = t.machine.decode(bytes.Clone(data)) // a codec may work in place
	}
	return data, err
}

// View calls read once the state is as current as level requires. Changes wait meanwhile. read must
// not change the state, keep references into it, or call t. The errors are those of Subscription.Read.
func (t *Typed[S, C, R]) View(ctx context.Context, level ReadLevel, read func(state S)) error {
	if read == nil {
		return fmt.Errorf("%w: View needs a function", ErrInvalidOptions)
	}
	if err := t.Read(ctx, level); err != nil {
		return err
	}
	t.machine.mu.RLock()
	defer t.machine.mu.RUnlock()
	read(t.machine.state)
	return nil
}
