package roundtrip

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"
)

type (
	left  struct{ L, Both int }
	right struct{ R, Both int }
	tree  struct {
		left
		right
		N      int `json:"n-1"`
		Hidden int `json:"-"`
		Next   *tree
		List   []tree
		ByName map[string]tree
		Raw    json.RawMessage
		At     time.Time
	}
)

func TestUnknownFields(t *testing.T) {
	for data, want := range map[string][3]string{ // by filter
		`null`: {},
		` { "l" : 1 , "\u0052" : 2, "Raw": {"X": "}\""}, "A": null } `:                {},
		`{"A":null,"B":false,"C":0,"D":"","E":[ ],"F":{},"G":"0001-01-01T00:00:00Z"}`: {"B", "", ""},
		`{"A":"","B":"x"}`:                 {"A", "B", "B"},
		`{"A":[0]}`:                        {"A", "A", "A"},
		`{"A":0.5}`:                        {"A", "A", "A"},
		`{"Hidden":1}`:                     {"Hidden", "Hidden", "Hidden"},
		`{"A":{"B":0,"C":{"D":""}},"L":1}`: {"A", "", "A"},
		`{"A":{"ann":{}}}`:                 {"A", "A", "A"},
		`{"ByName":{"ann":{"List":[{},{"A":1}]}}}`: {"ByName.List.A", "ByName.List.A", "ByName.List.A"},
	} {
		for filter, want := range want {
			if got, found := ShapeOf[tree]().Unknown([]byte(data), Filter(filter)); got != want || found != (want != "") {
				t.Errorf("filter %d finds %q in %s, want %q", filter, got, data, want)
			}
		}
	}
}

// randomTree returns JSON that decodes into a tree. None of its unknown fields is empty.
func randomTree(r *rand.Rand, depth int) string {
	var members []string
	for range r.IntN(4) {
		choices := []string{`"L":1`, ` "r" : -2 `, `"N-1":3`, `"Raw":["\\",{"]":1e3}]`, `"Next":null`, `"List":[]`}
		if depth > 0 {
			sub := randomTree(r, depth-1)
			choices = append(choices, `"Next":`+sub, "\"Li\\u0073t\":[null,\n"+sub+`]`, `"ByName":{"\"":`+sub+`}`)
		}
		if r.IntN(8) == 0 {
			choices = []string{`"Both":1`, `"N":1`, `"Hidden":1`, `"left":{"L":1}`, `"":true`}
		}
		members = append(members, choices[r.IntN(len(choices))])
	}
	return "{" + strings.Join(members, ",") + "}"
}

func TestUnknownAgreesWithTheStrictDecoder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		data := randomTree(r, 3)
		strict := json.NewDecoder(strings.NewReader(data))
		strict.DisallowUnknownFields()
		err := strict.Decode(new(tree))
		if path, found := ShapeOf[tree]().Unknown([]byte(data), SetInChange); found != (err != nil) {
			t.Fatalf("%s: found %q, but the decoder says %v", data, path, err)
		}
	}
}

func TestUnknownAllocatesNothing(t *testing.T) {
	shape := ShapeOf[[]tree]()
	for _, items := range []int{100, 1000} {
		data := fmt.Appendf(nil, "[%s{}]", strings.Repeat(`{"L":1,"New":"","Next":{"R":2}},`, items))
		if allocs := testing.AllocsPerRun(3, func() { shape.Unknown(data, SetInState) }); allocs > 0 {
			t.Errorf("%v allocations for %d items", allocs, items)
		}
	}
}

type (
	counts = map[string]int
	part   struct {
		N     int    `json:",omitempty"`
		Inner counts `json:",omitempty"`
	}
	grown struct {
		Plain   counts
		Omitted counts `json:"o,omitempty"`
		Cache   counts `json:"-"`
		Lazy    counts
		Part    part
		Pointer *part
	}
)

func seeded() counts { return counts{"seed": 1} }

func grownCodec(initial func() counts) *StateCodec[grown] {
	return NewStateCodec(grown{Plain: initial(), Omitted: initial(), Cache: initial(), Part: part{7, initial()}, Pointer: &part{7, initial()}})
}

func empty() counts { return counts{} }

func TestNewMapIsMadeIfInitiallyEmpty(t *testing.T) {
	for data, want := range map[string]grown{
		`{}`: {Plain: counts{}, Omitted: counts{}, Part: part{Inner: counts{}}},
		`{"plain":null,"o":{"a":1},"Part":{"Inner":null},"Pointer":{}}`: {Omitted: counts{"a": 1}, Pointer: &part{Inner: counts{}}},
	} {
		if got, err := grownCodec(empty).Decode([]byte(data)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is restored as %#v, %v", data, got, err)
		}
	}
}

func TestNewMapIsRefusedIfInitiallyFilled(t *testing.T) {
	for data, field := range map[string]string{
		`{"o":{},"Part":{"Inner":{}}}`:                           `"Plain"`,
		`{"Plain":{},"Part":{"Inner":{}}}`:                       `"o"`,
		`{"Plain":null,"o":{}}`:                                  `"Part.Inner"`,
		`{"Plain":{},"o":{},"Part":{"Inner":null},"Pointer":{}}`: `"Pointer.Inner"`,
	} {
		if _, err := grownCodec(seeded).Decode([]byte(data)); err == nil || !strings.Contains(err.Error(), field) || !strings.Contains(err.Error(), newMapRemedy) {
			t.Errorf("%s: %v; want a refusal that names %s and the edit", data, err, field)
		}
	}
}

func TestOmittedMapsAreRestoredExactly(t *testing.T) {
	for _, initial := range []func() counts{seeded, empty} {
		for _, m := range []counts{nil, {}, {"a": 1}} {
			restoresExactly(t, grownCodec(initial), grown{Plain: m, Omitted: maps.Clone(m), Part: part{1, maps.Clone(m)}, Pointer: &part{2, maps.Clone(m)}})
			restoresExactly(t, NewStateCodec(&part{Inner: initial()}), &part{Inner: m})
		}
		restoresExactly(t, NewStateCodec(&part{Inner: initial()}), nil)
	}
}

func TestUnusedNewMapLeavesNoTrace(t *testing.T) {
	if data, err := NewStateCodec(part{Inner: counts{}}).Encode(&part{Inner: counts{}}); string(data) != "{}" {
		t.Errorf("the state is %s, %v", data, err)
	}
}

func restoresExactly[S any](t *testing.T, codec *StateCodec[S], state S) {
	t.Helper()
	data, err := codec.Encode(&state)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := codec.Decode(data); err != nil || !reflect.DeepEqual(got, state) {
		t.Errorf("%s is restored as %#v, %v", data, got, err)
	}
}
