package copycat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/structure/roundtrip"
	"github.com/copycat-replication/copycat/raftgroup"
)

// typedCopy is the StateMachine behind a Typed.
type typedCopy[S, C, R any] struct {
	spec TypedMachine[S, C, R]

	mu    sync.RWMutex // guards state against View
	state S

	initial bool // state is what Initial returned

	// The shapes are nil unless the codec is JSON.
	stateShape, changeShape *roundtrip.Shape
	dropped                 error // see ability.Dropper

	newMaps roundtrip.NewMapWarnings
}

var _ ability.Dropper = (*typedCopy[int, int, int])(nil)

func newTypedCopy[S, C, R any](spec TypedMachine[S, C, R]) *typedCopy[S, C, R] {
	if spec.Initial == nil {
		spec.Initial = func() (zero S) { return zero }
	}
	spec.StateCodec, spec.ChangeCodec = cmp.Or(spec.StateCodec, DefaultCodec[S]()), cmp.Or(spec.ChangeCodec, DefaultCodec[C]())
	m := &typedCopy[S, C, R]{spec: spec, state: spec.Initial(), initial: true}
	if _, isJSON := spec.StateCodec.(JSONCodec[S]); isJSON {
		m.spec.StateCodec, m.stateShape = roundtrip.NewStateCodec(spec.Initial, m.newMaps.Add), roundtrip.ShapeOf[S]()
	}
	if _, isJSON := spec.ChangeCodec.(JSONCodec[C]); isJSON {
		m.changeShape = roundtrip.ShapeOf[C]()
	}
	return m
}

// Dropped implements ability.Dropper.
func (m *typedCopy[S, C, R]) Dropped() error { return m.dropped }

// droppedFromChange describes what decoding a change has dropped. It omits the codec's error, which may quote a value.
func (m *typedCopy[S, C, R]) droppedFromChange(number uint64, data []byte, decodeErr error) error {
	if decodeErr == nil {
		if field, found := m.changeShape.Unknown(data, roundtrip.SameData); found {
			return fmt.Errorf("change %d has the field %.200q, which this program does not know", number, field)
		}
		return nil
	}
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](decodeErr); ok && mismatch.Field != "" {
		return fmt.Errorf("change %d was skipped, because its field %.200q has another type in this program", number, mismatch.Field)
	}
	return fmt.Errorf("change %d was skipped, because this program cannot decode it", number)
}

// droppedFromState describes what decoding a snapshot has dropped.
func (m *typedCopy[S, C, R]) droppedFromState(data []byte) error {
	if field, found := m.stateShape.Unknown(data, roundtrip.SameState); found {
		return fmt.Errorf("the state has the field %.200q, which this program does not know", field)
	}
	return nil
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
		if m.dropped == nil && !m.spec.DiscardUnknown {
			m.dropped = m.droppedFromChange(c.First, data, err)
		}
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
	if _, strict := m.spec.StateCodec.(*roundtrip.StateCodec[S]); err != nil && strict && m.initial {
		data, err = initialJSON(m.state)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: encode state: %w", ErrCodec, err)
	}
	m.dropped = nil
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
	var dropped error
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
		if !m.spec.DiscardUnknown {
			dropped = m.droppedFromState(encoded)
		}
		if _, strict := m.spec.StateCodec.(*roundtrip.StateCodec[S]); strict && bytes.HasSuffix(encoded, []byte(initialMark)) {
			own := m.spec.Initial()
			if same, err := initialJSON(own); err == nil && bytes.Equal(same, encoded) {
				state, initial = own, true
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state, m.initial, m.dropped = state, initial, dropped
	return nil
}

func (m *typedCopy[S, C, R]) StateDigest() []byte {
	if m.spec.Digest == nil {
		return nil
	}
	return m.spec.Digest(&m.state)
}
