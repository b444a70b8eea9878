package typed

import (
	"errors"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

type textCodec struct{}

func (textCodec) Encode(value string) ([]byte, error) { return []byte(value), nil }
func (textCodec) Decode(data []byte) (string, error)  { return string(data), nil }

// counted is a number that counts how often it is encoded.
type counted int

var encodings atomic.Int32

func (c counted) MarshalJSON() ([]byte, error) {
	encodings.Add(1)
	return strconv.AppendInt(nil, int64(c), 10), nil
}

// captureAfter counts a word, captures the state, and counts the word again.
func captureAfter[N ~int](t *testing.T, word string) (write func(io.Writer) error) {
	m := NewCopy(Spec[map[string]N, string, bool]{
		Initial:     func() map[string]N { return map[string]N{} },
		Apply:       func(s *map[string]N, word string, _ api.Commit) bool { (*s)[word]++; return true },
		ChangeCodec: textCodec{}, StateIsJSON: true,
	})
	m.Apply(1, [][]byte{[]byte(word)})
	write, err := m.Capture()
	if err != nil {
		t.Fatal(err)
	}
	m.Apply(2, [][]byte{[]byte(word)})
	return write
}

func TestResultIsClonedOnlyForItsCaller(t *testing.T) {
	m := NewCopy(Spec[int, string, *int]{Apply: func(n *int, _ string, _ api.Commit) *int { *n++; return n }, ChangeCodec: textCodec{}})
	apply := func() (own, other *int) {
		results := m.Apply(1, [][]byte{[]byte("own"), []byte("other")})
		return results[0].(Result[*int]).Value, results[1].(Result[*int]).Value
	}
	first, second := m.AwaitResult([]byte("own")), m.AwaitResult([]byte("own"))
	first()
	if own, other := apply(); *own != 1 || other != &m.state {
		t.Errorf("the caller's result is %d, and the other result is cloned: %t", *own, other != &m.state)
	}
	second()
	if own, _ := apply(); own != &m.state || len(m.awaited.callers) > 0 {
		t.Error("a result that nobody waits for is cloned")
	}
}

func TestSnapshotHoldsTheCapturedState(t *testing.T) {
	var snapshot strings.Builder
	if err := captureAfter[int](t, "a")(&snapshot); err != nil || snapshot.String() != ability.TypedHeader+`{"a":1}` {
		t.Errorf("the snapshot is %q, %v", &snapshot, err)
	}
}

// The writer runs beside Apply, with which a program's methods may share variables.
func TestWriterCallsNoMethodOfTheProgram(t *testing.T) {
	write := captureAfter[counted](t, "a")
	encodings.Store(0)
	var snapshot strings.Builder
	if err := write(&snapshot); err != nil || snapshot.String() != ability.TypedHeader+`{"a":1}` {
		t.Errorf("the snapshot is %q, %v", &snapshot, err)
	}
	if got := encodings.Load(); got != 0 {
		t.Errorf("the writer has encoded %d values", got)
	}
}

// Capture succeeds, so changes have not waited for the encoder.
func TestWriterRefusesAStateThatJSONWouldAlter(t *testing.T) {
	var snapshot strings.Builder
	if err := captureAfter[int](t, "\xff")(&snapshot); !errors.Is(err, fault.ErrCodec) || snapshot.Len() > 0 {
		t.Errorf("the snapshot is %q, %v", &snapshot, err)
	}
}
