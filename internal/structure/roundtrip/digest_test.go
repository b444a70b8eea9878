package roundtrip

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/big"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"uuid"
)

func sumOf(t *testing.T, state any) uint64 {
	t.Helper()
	sum, ok := Digest(&state)
	if !ok {
		t.Fatalf("%v has no digest", state)
	}
	return sum
}

// salted and joined never write the same bytes twice.
type (
	salted string
	joined struct{ set set }
)

func (s salted) MarshalText() ([]byte, error) { return []byte(rand.Text() + string(s)), nil }
func (*salted) UnmarshalText([]byte) error    { return nil }

func (j joined) MarshalJSON() ([]byte, error) {
	return json.Marshal(box[string]{strings.Join(slices.Collect(maps.Keys(j.set)), ",")})
}
func (*joined) UnmarshalJSON([]byte) error { return nil }

// packed is one string in the order of its map.
type packed set

func (p packed) MarshalText() ([]byte, error) {
	return []byte(strings.Join(slices.Collect(maps.Keys(p)), "")), nil
}
func (*packed) UnmarshalText([]byte) error { return nil }

func TestEqualCopiesHaveEqualDigests(t *testing.T) {
	type renamed struct {
		Value int `json:"v"`
	}
	type grown struct {
		Set   set
		Cents decimal
		Limit *box[counts]
		IDs   [2][]int
		box[int]
		Cache int `json:"-"`
	}
	at, two := time.Unix(1774684800, 5), set{"a": true, "b": true}
	for i, copies := range [][]any{
		{box[int]{1}, box[*uint8]{new(uint8(1))}, box[float64]{1}, renamed{1}, box[*big.Int]{big.NewInt(1)},
			grown{set{}, decimal{new(big.Int), 1}, &box[counts]{counts{}}, [2][]int{{}}, box[int]{1}, 7}},
		{at, at.UTC(), at.In(zone("Asia/Tokyo")), struct{ time.Time }{at.In(zone("Asia/Tokyo"))}},
		{0.0, math.Copysign(0, -1)},
		{"red", text{"red"}},
		slices.Repeat([]any{two}, 50),
		slices.Repeat([]any{joined{two}}, 50),
		slices.Repeat([]any{packed(two)}, 50),
		{salted("a"), salted("a")},
		{bag{1, 2}, bag{2, 1}},
	} {
		for _, other := range copies {
			if sumOf(t, other) != sumOf(t, copies[0]) {
				t.Errorf("case %d: %#v differs from %#v", i, other, copies[0])
			}
		}
	}
}

func TestDifferentStatesHaveDifferentDigests(t *testing.T) {
	seen := map[uint64]any{}
	for _, state := range []any{
		nil, 1, 0.5, "ab", "ba", []byte("abc"), time.Unix(1, 0), time.Unix(1, 1),
		[]int{0}, []int{0, 0}, []int{1, 2}, []int{2, 1}, [][]int{{1}, {2}}, [][]int{{1, 2}},
		counts{"a": 0}, counts{"b": 0}, counts{"a": 1, "b": 2}, counts{"a": 2, "b": 1}, map[int]int{0: 0}, map[int]int{3: 4}, map[int]int{4: 3},
		left{1, 2}, left{2, 1}, right{1, 2}, set{"a": true}, set{"b": true}, set{"a": true, "b": true},
		decimal{big.NewInt(12), 1}, decimal{big.NewInt(21), 1}, decimal{big.NewInt(-21), 1}, map[int]account{1: {5}}, map[int]account{1: {6}},
		new(big.Int).Lsh(big.NewInt(1), 99), new(big.Int).SetBit(big.NewInt(1), 99, 1),
	} {
		sum := sumOf(t, box[any]{state})
		if other, ok := seen[sum]; ok {
			t.Errorf("%#v has the digest of %#v", state, other)
		}
		seen[sum] = state
	}
}

func TestCycleHasNoDigest(t *testing.T) {
	type node struct{ Left, Right *node }
	cycle := new(node)
	cycle.Left, cycle.Right = cycle, cycle
	if _, ok := Digest(cycle); ok {
		t.Error("a cycle has a digest")
	}
}

// Two releases in one cluster would call each other's copies diverged.
func TestDigestIsStable(t *testing.T) {
	state := map[string][]any{"a": {1, -0.5, true, "x", []byte{1}, time.Unix(1, 2), left{3, 4}, set{"a b": true}, json.RawMessage(`{"A":[1.5,null]}`)}}
	if got, want := sumOf(t, state), uint64(0x4097004f4864ddb3); got != want {
		t.Errorf("the digest is %#x, want %#x", got, want)
	}
}

func TestDigestAllocatesNothingForAnEntry(t *testing.T) {
	state := map[int]box[[]string]{}
	for i := range 1000 {
		state[i] = box[[]string]{[]string{"a"}}
	}
	if got := testing.AllocsPerRun(1, func() { Digest(&state) }); got > 100 {
		t.Errorf("the digest of %d entries takes %v allocations", len(state), got)
	}
}

func BenchmarkDigest(b *testing.B) {
	state := map[string]tree{}
	for i := range 100_000 {
		state[fmt.Sprint("account-", i)] = tree{N: i, At: time.Unix(int64(i), 0)}
	}
	for b.Loop() {
		Digest(&state)
	}
}

// session writes its age, which it does not read back.
type session struct {
	User string
	At   time.Time
}

func (s session) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"User": s.User, "At": s.At, "Age": time.Since(s.At).Seconds()})
}

func (s *session) UnmarshalJSON(data []byte) error {
	type plain session
	return json.Unmarshal(data, (*plain)(s))
}

// hidden keeps its content in an unexported field.
type hidden[T any] struct{ content T }

func (h hidden[T]) MarshalJSON() ([]byte, error)     { return json.Marshal(h.content) }
func (h *hidden[T]) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &h.content) }

// bag is written in sorted order, and says that the order does not count.
type bag []int

func (b bag) sorted() []int                    { return slices.Sorted(slices.Values(b)) }
func (b bag) Equal(other bag) bool             { return slices.Equal(b.sorted(), other.sorted()) }
func (b bag) MarshalJSON() ([]byte, error)     { return json.Marshal(b.sorted()) }
func (b *bag) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, (*[]int)(b)) }

func TestDigestIgnoresWhatAMethodComputes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ann, bob := session{"ann", time.Now()}, session{"bob", time.Now()}
		for _, states := range [][2]any{{ann, bob}, {hidden[[]session]{[]session{ann}}, hidden[[]session]{[]session{bob}}}} {
			before := sumOf(t, states[0])
			time.Sleep(time.Minute)
			if sumOf(t, states[0]) != before {
				t.Errorf("the digest of %v depends on the clock", states[0])
			}
			if sumOf(t, states[0]) == sumOf(t, states[1]) {
				t.Errorf("%v has the digest of %v", states[0], states[1])
			}
		}
	})
}

func BenchmarkSnapshotOfSelfEncodingFields(b *testing.B) {
	type row struct {
		ID    uuid.UUID
		Level slog.Level
		N     *big.Int
		Addr  netip.Addr
		Tags  set
	}
	state := map[string]row{}
	for i := range 100_000 {
		state[fmt.Sprint(i)] = row{uuid.UUID{1, byte(i)}, slog.Level(i % 4), big.NewInt(int64(i)), netip.AddrFrom4([4]byte{1, 2, 3, byte(i)}), set{"a": true}}
	}
	for b.Loop() {
		Digest(&state)
		if _, err := marshalState(state); err != nil {
			b.Fatal(err)
		}
	}
}
