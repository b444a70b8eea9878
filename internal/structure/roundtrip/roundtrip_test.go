package roundtrip

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/big"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// verdict is what the rules make of a value.
type verdict int

const (
	kept      verdict = iota // both accept it
	converted                // only SameData accepts it
	altered                  // both refuse it
)

// check also requires the bytes of encoding/json, and that an error contains where.
func check[T any](t *testing.T, value T, want verdict, where string) {
	t.Helper()
	plain, _ := json.Marshal(&value)
	for rule, accepts := range map[Rule]bool{SameData: want != altered, SameState: want == kept} {
		data, err := Marshal(value, rule)
		switch {
		case accepts && (err != nil || !bytes.Equal(data, plain)):
			t.Errorf("rule %d: %s, %v; want %s", rule, data, err, plain)
		case !accepts && (err == nil || !strings.Contains(err.Error(), where)):
			t.Errorf("rule %d: %s, %v; want an error with %q", rule, data, err, where)
		}
	}
}

type (
	box[T any]  struct{ V T }
	omit[T any] struct {
		V T `json:",omitempty"`
	}
	inner  struct{ A, b int }
	secret struct{ n int }
	text   struct{ s string }
	ring   struct {
		*ring
		N int
	}
)

func (x text) MarshalText() ([]byte, error)     { return []byte(x.s), nil }
func (x *text) UnmarshalText(data []byte) error { x.s = string(data); return nil }

// stamp replaces the methods of its embedded type.
type stamp struct {
	time.Time
	zone string
}

func (s stamp) MarshalJSON() ([]byte, error)     { return json.Marshal(s.zone) }
func (s *stamp) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &s.zone) }

func TestOrdinaryValuesAreKept(t *testing.T) {
	check(t, stamp{zone: "CET"}, kept, "")
	check(t, box[string]{"é <\u2028> \ufffd \\ufffd"}, kept, "")
	check(t, box[[]byte]{[]byte("\xff")}, kept, "")
	check(t, map[int64]uint64{math.MinInt64: math.MaxUint64}, kept, "")
	check(t, [2]float32{0.1, -3e30}, kept, "")
	check(t, []*box[time.Time]{{time.Now()}, nil}, kept, "")
	check(t, map[time.Time]net.IP{time.Unix(1e9, 0).UTC(): net.IPv4(10, 0, 0, 1).To4()}, kept, "")
	check(t, box[*big.Int]{new(big.Int).Lsh(big.NewInt(1), 99)}, kept, "")
	check(t, []json.RawMessage{nil, []byte(`{ "a": "\ufffd" }`)}, kept, "")
	check(t, box[json.Number]{}, kept, "")
	check(t, map[string]any{"a": []any{1e300, "x", nil, true}}, kept, "")
	check(t, box[fmt.Stringer]{}, kept, "")
	check(t, omit[[]int]{[]int{}}, kept, "")
	check(t, struct{ inner }{inner{A: 1}}, kept, "")
	check(t, map[string]struct{}{"a": {}}, kept, "")
	guarded := &struct {
		sync.Mutex
		N     int
		cache map[int]int `json:"-"`
	}{N: 1, cache: map[int]int{1: 1}}
	guarded.Lock()
	defer guarded.Unlock()
	check(t, guarded, kept, "")
}

func TestConversionsChangeAState(t *testing.T) {
	check(t, map[string]any{"n": int64(1 << 53)}, converted, `["n"]: JSON does not keep the type int64`)
	check(t, map[time.Time]int{time.Now(): 1}, converted, "keep a time in UTC")
	check(t, box[any]{[]float64{1e16}}, converted, ".V")
	check(t, box[any]{inner{A: 1}}, converted, ".V")
	check(t, box[any]{time.Now()}, converted, ".V")
	check(t, box[any]{(*int)(nil)}, converted, ".V")
	check(t, []inner{{}, {1, 2}}, converted, "[1].b: JSON skips unexported")
	check(t, omit[map[int]int]{map[int]int{}}, converted, "as nil")
	check(t, box[*[]int]{new([]int)}, converted, ".V")
	check(t, struct {
		*slog.Logger
		N int
	}{slog.New(slog.DiscardHandler), 1}, converted, ".Logger")
	cycle := &ring{N: 1}
	cycle.ring = cycle
	check(t, cycle, converted, ".ring")
}

func TestAlteredValuesAreRefused(t *testing.T) {
	check(t, box[[]string]{[]string{"", "\xff"}}, altered, ".V[1]: JSON replaces invalid UTF-8")
	check(t, map[string]int{"\xff": 1, "\xfe": 1}, altered, "invalid UTF-8")
	check(t, box[text]{text{"\xff"}}, altered, "invalid UTF-8")
	check(t, map[text]int{{"\xff"}: 1}, altered, "invalid UTF-8")
	check(t, box[any]{"\xff"}, altered, "invalid UTF-8")
	check(t, box[any]{[]string{"\xff"}}, altered, "JSON")
	check(t, box[any]{int64(1<<53 + 1)}, altered, ".V")
	check(t, []any{map[string]uint64{"a": math.MaxUint64}}, altered, "[0]")
	check(t, box[any]{json.Number("-9007199254740993")}, altered, ".V")
	check(t, box[any]{errors.New("lost")}, altered, ".V")
	check(t, box[fmt.Stringer]{time.Second}, altered, "cannot be decoded again")
	check(t, box[error]{errors.New("lost")}, altered, "cannot be decoded again")
	check(t, secret{1}, altered, "unexported")
	check(t, math.NaN(), altered, "NaN")
	check(t, struct {
		time.Time
		Name string
	}{time.Now(), "lost"}, altered, ".Name")
	check(t, struct {
		inner
		A int
	}{inner{A: 1}, 2}, altered, ".inner.A")
}
