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
func captureAfter(t *testing.T, word string) (write func(io.Writer) error) {
	m := NewCopy(Spec[map[string]counted, string, bool]{
		Initial:     func() map[string]counted { return map[string]counted{} },
		Apply:       func(s *map[string]counted, word string, _ api.Commit) bool { (*s)[word]++; return true },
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

func TestChangesDoNotWaitForTheEncoder(t *testing.T) {
	encodings.Store(0)
	write := captureAfter(t, "a")
	if got := encodings.Load(); got != 0 {
		t.Errorf("Capture has encoded %d values", got)
	}
	var snapshot strings.Builder
	if err := write(&snapshot); err != nil || snapshot.String() != ability.TypedHeader+`{"a":1}` {
		t.Errorf("the snapshot is %q, %v", &snapshot, err)
	}
}

func TestWriterRefusesAStateThatJSONWouldAlter(t *testing.T) {
	var snapshot strings.Builder
	if err := captureAfter(t, "\xff")(&snapshot); !errors.Is(err, fault.ErrCodec) || snapshot.Len() > 0 {
		t.Errorf("the snapshot is %q, %v", &snapshot, err)
	}
}
