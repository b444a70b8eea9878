package copycat

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/copycat-replication/copycat/raftgroup"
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
	// Initial returns the state of a new structure. The default is the zero value.
	Initial func() S
	// StateCodec must keep all of the state. The default is DefaultCodec. A state that JSONCodec would
	// not bring back exactly, such as one with an int in an `any` or with an unexported field that is not
	// tagged `json:"-"`, gets no snapshot: Errors reports ErrCodec, and new copies apply the log instead.
	StateCodec Codec[S]
	// ChangeCodec is DefaultCodec by default. Every copy skips a change that it cannot decode.
	ChangeCodec Codec[C]
	// Digest, if set, enables divergence detection. See Digester.
	Digest func(state *S) []byte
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
	if m.Initial == nil {
		m.Initial = func() (zero S) { return zero }
	}
	m.StateCodec, m.ChangeCodec = cmp.Or(m.StateCodec, DefaultCodec[S]()), cmp.Or(m.ChangeCodec, DefaultCodec[C]())
	if _, ok := m.StateCodec.(JSONCodec[S]); ok {
		m.StateCodec = stateCodec[S]{}
	}
	machine := &typedCopy[S, C, R]{spec: m, state: m.Initial(), initial: true}
	sub, err := SubscribeWith(ctx, cc, id, machine, opts...)
	if err != nil {
		return nil, err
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
	if _, err := t.machine.decode(data); err != nil { // later there is no caller to tell
		return err
	}
	return t.Subscription.Send(ctx, data)
}

func (t *Typed[S, C, R]) encode(change C) ([]byte, error) {
	data, err := t.machine.spec.ChangeCodec.Encode(change)
	if err != nil {
		return nil, fmt.Errorf("%w: encode change: %w", ErrCodec, err)
	}
	if data == nil {
		return []byte{}, nil
	}
	return data, nil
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

// typedCopy is the StateMachine behind a Typed.
type typedCopy[S, C, R any] struct {
	spec TypedMachine[S, C, R]

	mu    sync.RWMutex // guards state against View
	state S

	initial bool // state is what Initial returned
}

type typedResult[R any] struct {
	value R
	err   error
}

// typedHeader begins each snapshot. It tells a state that encodes to no bytes from no state at all.
const typedHeader = "typed/1\n"

// initialMark follows the JSON of an initial state that JSON would alter. It is white space, which builds
// without this check ignore.
const initialMark = "\n"

// initialJSON encodes such a state as the structure's base. A copy whose Initial returns the same data uses
// that, with its exact types. Any other copy decodes the base, so that all start from the creator's data.
func initialJSON[S any](state S) ([]byte, error) {
	data, err := json.Marshal(&state)
	return append(data, initialMark...), err
}

func (m *typedCopy[S, C, R]) decode(data []byte) (C, error) {
	change, err := m.spec.ChangeCodec.Decode(data)
	if err != nil {
		err = fmt.Errorf("%w: decode change: %w", ErrCodec, err)
	}
	return change, err
}

func (m *typedCopy[S, C, R]) Apply(first uint64, changes [][]byte) []any {
	return m.ApplyCommit(Commit{First: first}, changes)
}

func (m *typedCopy[S, C, R]) ApplyCommit(c Commit, changes [][]byte) []any {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.initial = false
	results := make([]any, len(changes))
	call := c.Position
	for i, data := range changes {
		if c.Position = call; i < len(changes)-1 {
			c.Position = raftgroup.ChangePosition(call, uint32(i+1))
		}
		change, err := m.decode(data)
		r := typedResult[R]{err: err}
		if err == nil {
			r.value = m.spec.Apply(&m.state, change, c)
		}
		results[i] = r
		c.First++
	}
	return results
}

func (m *typedCopy[S, C, R]) Capture() (func(io.Writer) error, error) {
	data, err := m.spec.StateCodec.Encode(m.state)
	if _, strict := m.spec.StateCodec.(stateCodec[S]); err != nil && strict && m.initial {
		data, err = initialJSON(m.state)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: encode state: %w", ErrCodec, err)
	}
	return func(w io.Writer) error {
		if _, err := io.WriteString(w, typedHeader); err != nil {
			return err
		}
		_, err := w.Write(data)
		return err
	}, nil
}

func (m *typedCopy[S, C, R]) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	var state S
	initial := len(data) == 0
	switch encoded, ok := bytes.CutPrefix(data, []byte(typedHeader)); {
	case initial:
		state = m.spec.Initial()
	case !ok:
		return fmt.Errorf("%w: the snapshot was not written by a TypedMachine", ErrCodec)
	default:
		if state, err = m.spec.StateCodec.Decode(encoded); err != nil {
			return fmt.Errorf("%w: decode state: %w", ErrCodec, err)
		}
		if _, strict := m.spec.StateCodec.(stateCodec[S]); strict && bytes.HasSuffix(encoded, []byte(initialMark)) {
			own := m.spec.Initial()
			if same, err := initialJSON(own); err == nil && bytes.Equal(same, encoded) {
				state, initial = own, true
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state, m.initial = state, initial
	return nil
}

func (m *typedCopy[S, C, R]) StateDigest() []byte {
	if m.spec.Digest == nil {
		return nil
	}
	return m.spec.Digest(&m.state)
}
