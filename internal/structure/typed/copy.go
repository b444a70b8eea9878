// Package typed is the state machine behind a copycat.TypedMachine. It decodes changes, encodes the state, and notes
// the data that this version of the program does not know.
package typed

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/roundtrip"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Codec is copycat.Codec.
type Codec[T any] interface {
	Encode(value T) ([]byte, error)
	Decode(data []byte) (T, error)
}

// Spec is a copycat.TypedMachine whose codecs are set.
type Spec[S, C, R any] struct {
	Apply                     func(state *S, change C, c api.Commit) R
	Initial                   func() S
	StateCodec                Codec[S]
	ChangeCodec               Codec[C]
	Digest                    func(state *S) []byte
	DiscardUnknown            bool
	StateIsJSON, ChangeIsJSON bool // that codec is copycat.JSONCodec
	ChangeIsDefault           bool // that codec is copycat.DefaultCodec
}

// Copy is one subscriber's state.
type Copy[S, C, R any] struct {
	spec Spec[S, C, R]

	mu    iolock.RWMutex // guards state against View
	state S

	initial bool // state is what Initial returned

	decodeOnlyReads bool // the codec of changes neither keeps nor modifies its input

	mayShare bool           // a result can refer to the state
	awaited  awaitedChanges // empty unless mayShare

	json *roundtrip.StateCodec[S] // replaces a StateCodec that is JSONCodec
	// The shapes are nil unless the codec is JSON.
	stateShape, changeShape *roundtrip.Shape
	roundtrip.Losses
	discarded roundtrip.Losses // takes the losses instead, with DiscardUnknown
}

var (
	_ ability.Borrower  = (*Copy[int, int, int])(nil)
	_ ability.Dropper   = (*Copy[int, int, int])(nil)
	_ ability.Discarder = (*Copy[int, int, int])(nil)
)

func (m *Copy[S, C, R]) losses() *roundtrip.Losses {
	if m.spec.DiscardUnknown {
		return &m.discarded
	}
	return &m.Losses
}

// HasDiscarded implements ability.Discarder.
func (m *Copy[S, C, R]) HasDiscarded() bool { return m.discarded.Dropped() != nil }

// BorrowsChanges implements ability.Borrower: see decode.
func (*Copy[S, C, R]) BorrowsChanges() {}

// NewCopy returns a copy with the initial state.
func NewCopy[S, C, R any](spec Spec[S, C, R]) *Copy[S, C, R] {
	if spec.Initial == nil {
		spec.Initial = func() (zero S) { return zero }
	}
	m := &Copy[S, C, R]{spec: spec, state: spec.Initial(), initial: true, mayShare: roundtrip.HasReferences[R]()}
	if spec.StateIsJSON {
		m.json, m.stateShape = roundtrip.NewStateCodec(m.state), roundtrip.ShapeOf[S]()
	}
	if spec.ChangeIsJSON {
		m.changeShape, m.decodeOnlyReads = roundtrip.ShapeOf[C](), !roundtrip.HasUnmarshaler[C]()
	} else {
		m.decodeOnlyReads = spec.ChangeIsDefault
	}
	return m
}

// Result is what Apply returns for one change.
type Result[R any] struct {
	Value R
	Err   error
}

// initialMark follows the JSON of an initial state that JSON would alter. It is white space, which builds
// without this check ignore.
const initialMark = "\n"

// initialJSON encodes such a state as the structure's base. A copy whose Initial returns the same data uses
// that, with its exact types. Any other copy decodes the base, so that all start from the creator's data.
func (m *Copy[S, C, R]) initialJSON(state S) ([]byte, error) {
	data, err := m.json.EncodeUnchecked(&state)
	return append(data, initialMark...), err
}

// Encode refuses a change that the program cannot decode, which would make all its copies incomplete.
func (m *Copy[S, C, R]) Encode(change C) ([]byte, error) {
	data, err := m.spec.ChangeCodec.Encode(change)
	if err != nil {
		return nil, fmt.Errorf("%w: encode change: %w", fault.ErrCodec, err)
	}
	if data == nil {
		data = []byte{}
	}
	if !m.spec.ChangeIsJSON { // JSONCodec.Encode has decoded it already
		_, err = m.decode(data)
	}
	return data, err
}

// AwaitResult announces that a caller waits for the result of an encoded change, until it calls done.
func (m *Copy[S, C, R]) AwaitResult(change []byte) (done func()) {
	if !m.mayShare {
		return func() {}
	}
	return m.awaited.add(change)
}

// View calls read while no change is applied. It fails if ctx ends while it waits, or if it needs a complete copy and
// has none: a change may have followed the caller's barrier.
func (m *Copy[S, C, R]) View(ctx context.Context, needsComplete bool, read func(state S)) error {
	if err := m.mu.RLock(ctx); err != nil {
		return fmt.Errorf("wait for Apply: %w", err)
	}
	defer m.mu.RUnlock()
	if needsComplete {
		if err := m.CheckComplete(); err != nil {
			return err
		}
	}
	read(m.state)
	return nil
}

// decode neither keeps nor modifies data. The program's own code may do both, so it gets a copy.
func (m *Copy[S, C, R]) decode(data []byte) (C, error) {
	if !m.decodeOnlyReads {
		data = bytes.Clone(data)
	}
	change, err := m.spec.ChangeCodec.Decode(data)
	if err != nil {
		err = fmt.Errorf("%w: decode change: %w", fault.ErrCodec, err)
	}
	return change, err
}

// Apply implements copycat.StateMachine.
func (m *Copy[S, C, R]) Apply(first uint64, changes [][]byte) []any {
	return m.ApplyCommit(api.Commit{First: first}, changes)
}

// ApplyCommit implements copycat.CommitApplier.
func (m *Copy[S, C, R]) ApplyCommit(c api.Commit, changes [][]byte) []any {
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
		m.losses().NoteChange(c.First, data, m.changeShape, err)
		r := Result[R]{Err: err}
		if err == nil {
			r.Value, r.Err = m.spec.Apply(&m.state, change, c), m.CheckComplete()
		}
		if m.awaited.has(data) { // now, because the next change may alter what the result refers to
			r.Value = roundtrip.Clone(r.Value)
		}
		results[i] = r
		c.First++
	}
	return results
}

// Capture implements copycat.StateMachine.
func (m *Copy[S, C, R]) Capture() (func(io.Writer) error, error) {
	if dropped := m.Dropped(); dropped != nil { // the engine asks only if a wrapper has hidden Dropped
		return nil, fmt.Errorf("%w: %w", fault.ErrCopyIncomplete, dropped)
	}
	encode, err := m.captureState()
	if err != nil {
		return nil, encodingError(err)
	}
	return func(w io.Writer) error {
		data, err := encode()
		if err != nil {
			return encodingError(err)
		}
		if _, err := io.WriteString(w, ability.TypedHeader); err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	}, nil
}

func encodingError(err error) error { return fmt.Errorf("%w: encode state: %w", fault.ErrCodec, err) }

// captureState returns a function that gives the encoding of the present state, also after later changes.
// If the state cannot be copied, it is encoded at once.
func (m *Copy[S, C, R]) captureState() (encode func() ([]byte, error), _ error) {
	if m.json != nil && !m.initial { // encodeState has a fallback for the initial state
		if encode := m.json.Capture(&m.state); encode != nil {
			return encode, nil
		}
	}
	data, err := m.encodeState()
	return func() ([]byte, error) { return data, nil }, err
}

func (m *Copy[S, C, R]) encodeState() ([]byte, error) {
	if m.json == nil {
		return m.spec.StateCodec.Encode(m.state)
	}
	data, err := m.json.Encode(&m.state)
	if err != nil && m.initial {
		return m.initialJSON(m.state)
	}
	return data, err
}

var errNoInitialState = errors.New("the structure began without a state, because a writer or another program subscribed first, " +
	"and the data that Initial returns could rewrite history; leave that data out of Initial, and set it in Apply")

// decodeState also reports whether the state is a result of Initial.
func (m *Copy[S, C, R]) decodeState(encoded []byte) (state S, initial bool, err error) {
	if m.json == nil {
		state, err = m.spec.StateCodec.Decode(encoded)
		return state, false, err
	}
	if bytes.HasSuffix(encoded, []byte(initialMark)) {
		own := m.spec.Initial()
		if same, err := m.initialJSON(own); err == nil && roundtrip.SameJSON(same, encoded) {
			return own, true, nil
		}
	}
	state, err = m.json.Decode(encoded)
	return state, false, err
}

// Restore implements copycat.StateMachine.
func (m *Copy[S, C, R]) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	var state S
	var initial bool
	encoded, isTyped := bytes.CutPrefix(data, []byte(ability.TypedHeader))
	snapshot, isSnapshot := from.(ability.SnapshotReader)
	if len(data) > 0 {
		if !isTyped && isSnapshot && snapshot.Commits() > 0 { // an import replaces no changes
			return fmt.Errorf("%w: the snapshot was not written by a TypedMachine", fault.ErrCodec)
		}
		state, initial, err = m.decodeState(encoded)
	}
	isForeignBase := !isTyped && !isSnapshot
	isForeignJSON := isForeignBase && m.json != nil
	fromStub := err == nil && isForeignJSON && roundtrip.IsBlank(state) // such as {} or null
	if len(data) == 0 || fromStub {
		if state, initial = m.spec.Initial(), true; !roundtrip.IsBlank(state) {
			err = errNoInitialState
		}
	}
	if err != nil {
		return fmt.Errorf("%w: decode state: %w", fault.ErrCodec, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state, m.initial = state, initial
	m.losses().NoteState(encoded, m.stateShape)
	return nil
}

// StateDigest implements copycat.Digester.
func (m *Copy[S, C, R]) StateDigest() []byte {
	if m.spec.Digest != nil {
		return m.spec.Digest(&m.state)
	}
	if m.json == nil || m.spec.DiscardUnknown { // a copy that discards data differs from the others on purpose
		return nil
	}
	sum, ok := roundtrip.Digest(&m.state)
	if !ok {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, sum)
}
