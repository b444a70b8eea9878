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
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gogo/protobuf/types"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/apipb"
)

// verdict is what the rules make of a value.
type verdict int

const (
	kept      verdict = iota // both accept it
	converted                // only a state is refused
	altered                  // both refuse it
)

func marshalState[S any](state S) ([]byte, error) { return new(StateCodec[S]).Encode(&state) }

// check also requires the bytes of encoding/json, and that an error contains where.
func check[T any](t *testing.T, value T, want verdict, where string) {
	t.Helper()
	plain, _ := json.Marshal(&value)
	for rule, marshal := range map[rule]func(T) ([]byte, error){sameData: Marshal[T], sameState: marshalState[T]} {
		accepts := want == kept || want == converted && rule == sameData
		data, err := marshal(value)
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
	check(t, []json.RawMessage{[]byte(`null`), []byte(`{"a":"\ufffd"}`)}, kept, "")
	check(t, box[json.Number]{"1.10"}, kept, "")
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
	check(t, omit[map[int]int]{map[int]int{}}, converted, "tag it omitzero")
	check(t, box[*[]int]{new([]int)}, converted, ".V")
}

// stamps keeps an unexported field that cannot be compared, by methods that replace those of its embedded type.
type stamps struct {
	time.Time
	zones []string
}

func (s stamps) MarshalJSON() ([]byte, error)     { return json.Marshal(s.zones) }
func (s *stamps) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &s.zones) }

func TestUnexportedDataIsRefused(t *testing.T) {
	const skipped = ": JSON skips unexported"
	check(t, []inner{{}, {1, 2}}, altered, "[1].b"+skipped)
	check(t, map[string]*inner{"k": {1, 2}}, altered, `["k"].b`+skipped)
	check(t, struct{ inner }{inner{1, 2}}, altered, ".inner.b"+skipped)
	check(t, struct{ secret }{secret{1}}, altered, ".secret.n"+skipped)
	check(t, struct{ at time.Time }{time.Now()}, altered, ".at"+skipped)
	check(t, struct{ on *bool }{new(false)}, altered, ".on"+skipped)
	check(t, struct{ *slog.Logger }{slog.New(slog.DiscardHandler)}, altered, ".Logger")
	check(t, stamps{zones: []string{"CET"}}, kept, "")

	for _, dynamic := range []any{inner{1, 2}, &inner{1, 2}, []box[any]{{inner{1, 2}}}, *big.NewInt(7)} {
		if _, err := Marshal(box[any]{dynamic}); !errors.Is(err, errUnexported) {
			t.Errorf("a %T in an any: %v", dynamic, err)
		}
	}
	check(t, box[any]{[]any{big.NewInt(7), box[text]{text{"a"}}, []big.Int{*big.NewInt(7)}}}, converted, ".V")

	cycle := &ring{N: 1}
	cycle.ring = cycle
	check(t, cycle, altered, ".ring")
	check(t, box[any]{cycle}, altered, ".V")
}

func TestSyncTypesHoldNoData(t *testing.T) {
	var busy struct {
		N     int
		Lock  *sync.RWMutex
		once  sync.Once
		group sync.WaitGroup
		pool  sync.Pool
		cache sync.Map
	}
	busy.Lock = new(sync.RWMutex)
	busy.Lock.RLock()
	busy.once.Do(func() { busy.group.Add(1) })
	busy.pool.Put(new(1))
	check(t, &busy, kept, "")
	busy.cache.Store(1, 1)
	check(t, &busy, altered, ".cache")

	held := new(sync.Mutex)
	held.Lock()
	check(t, struct{ mu *sync.Mutex }{held}, converted, ".mu") // Apply would find it nil
	check(t, struct{ *sync.Mutex }{held}, converted, ".Mutex")
}

func TestGeneratedMessagesAreKept(t *testing.T) {
	google := &apipb.Api{Name: "a", Methods: []*apipb.Method{{Name: "m"}}}
	if _, err := proto.Marshal(google); err != nil { // which sets the unexported fields
		t.Fatal(err)
	}
	check(t, google, kept, "")
	check(t, box[any]{google}, converted, ".V")
	check(t, &types.Api{Name: "a", Methods: []*types.Method{{Name: "m"}}, XXX_sizecache: 7}, kept, "")
	check(t, struct {
		*apipb.Api
		state int
	}{google, 1}, altered, ".state")
}

func TestSharedMemoryChangesAState(t *testing.T) {
	const shared = ": another pointer, map or slice"
	type pair[A, B any] struct {
		A A
		B B
	}
	one, list, index := &inner{A: 1}, []inner{{A: 1}, {A: 2}}, map[string]int{}
	check(t, pair[*inner, map[string]*inner]{one, map[string]*inner{"k": one}}, converted, `.B["k"]`+shared)
	check(t, pair[*inner, *int]{one, &one.A}, converted, ".B"+shared)
	check(t, pair[[]inner, *inner]{list, &list[1]}, converted, ".B"+shared)
	check(t, [][]inner{list, list[1:]}, converted, "[1]"+shared)
	check(t, []map[string]int{index, {}, index}, converted, "[2]"+shared)
	check(t, slices.Repeat([]*big.Int{big.NewInt(1)}, 3), converted, "[1]"+shared)
	own := new(pair[int, *int])
	own.B = &own.A
	if _, err := new(StateCodec[pair[int, *int]]).Encode(own); !errors.Is(err, errShared) {
		t.Errorf("a pointer to a field of the state: %v", err)
	}

	now := time.Now().In(time.FixedZone("CET", 3600))
	check(t, []time.Time{now, now}, kept, "")
	check(t, [][]inner{list[:1], list[1:], list[:0]}, kept, "")
	check(t, []*struct{}{{}, {}}, kept, "")
	check(t, []map[string]int{{}, {}, nil, nil}, kept, "")
}

func TestIsBlank(t *testing.T) {
	type state struct {
		Names []string
		Parts *box[map[string]int]
		Limit *int
		Next  *state
		Pair  [2]map[string]int
		cache []int `json:"-"`
	}
	cycle := new(state)
	cycle.Next = cycle
	for i, c := range []struct {
		value state
		blank bool
	}{
		{state{}, true},
		{state{Names: []string{}, Parts: &box[map[string]int]{map[string]int{}}, cache: []int{1}}, true},
		{state{Names: []string{""}}, false},
		{state{Parts: &box[map[string]int]{map[string]int{"a": 0}}}, false},
		{state{Limit: new(0)}, false},
		{state{Pair: [2]map[string]int{{}, {}}}, true},
		{state{Pair: [2]map[string]int{{}, {"a": 0}}}, false},
		{*cycle, false},
	} {
		if IsBlank(c.value) != c.blank {
			t.Errorf("case %d: want %t", i, c.blank)
		}
	}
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
	check(t, box[any]{json.Number("0.1234567890123456789012")}, altered, ".V: JSON")
	check(t, box[any]{json.Number("1e-999999999")}, altered, ".V: JSON")
	check(t, box[any]{[]json.Number{"0.10", "1E3", "-0.0"}}, converted, ".V")
	check(t, box[any]{errors.New("lost")}, altered, ".V")
	check(t, box[fmt.Stringer]{time.Second}, altered, "cannot be decoded again")
	check(t, box[error]{errors.New("lost")}, altered, "cannot be decoded again")
	check(t, secret{1}, altered, "unexported")
	check(t, math.NaN(), altered, "NaN")
	check(t, map[string][]box[float64]{"k": {{1}, {math.Inf(1)}}}, altered, `["k"][1].V: `)
	check(t, box[*box[error]]{&box[error]{errors.New("lost")}}, altered, ".V.V: its JSON cannot be decoded again")
	check(t, struct {
		time.Time
		Name string
	}{time.Now(), "lost"}, altered, ".Name")
	check(t, struct {
		inner
		A int
	}{inner{A: 1}, 2}, altered, ".inner.A")
}
