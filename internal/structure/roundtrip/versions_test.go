package roundtrip

import (
	"encoding/json"
	"fmt"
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
	for data, want := range map[string][2]string{ // in a change, and in a state
		`null`: {},
		` { "l" : 1 , "\u0052" : 2, "Raw": {"X": "}\""} } `:                           {},
		`{"A":null,"B":false,"C":0,"D":"","E":[ ],"F":{},"G":"0001-01-01T00:00:00Z"}`: {},
		`{"A":"","B":"x"}`:                 {"B", "B"},
		`{"A":[0]}`:                        {"A", "A"},
		`{"A":0.5}`:                        {"A", "A"},
		`{"Hidden":1}`:                     {"Hidden", "Hidden"},
		`{"A":{"B":0,"C":{"D":""}},"L":1}`: {"", "A"},
		`{"A":{"ann":{}}}`:                 {"A", "A"},
		`{"ByName":{"ann":{"List":[{},{"A":1}]}}}`: {"ByName.List.A", "ByName.List.A"},
	} {
		for rule, want := range want {
			if got, found := ShapeOf[tree]().Unknown([]byte(data), Rule(rule)); got != want || found != (want != "") {
				t.Errorf("rule %d finds %q in %s, want %q", rule, got, data, want)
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
		if path, found := ShapeOf[tree]().Unknown([]byte(data), SameData); found != (err != nil) {
			t.Fatalf("%s: found %q, but the decoder says %v", data, path, err)
		}
	}
}

func TestUnknownAllocatesNothing(t *testing.T) {
	shape := ShapeOf[[]tree]()
	for _, items := range []int{100, 1000} {
		data := fmt.Appendf(nil, "[%s{}]", strings.Repeat(`{"L":1,"New":"","Next":{"R":2}},`, items))
		if allocs := testing.AllocsPerRun(3, func() { shape.Unknown(data, SameState) }); allocs > 0 {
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

// codecOf returns the codec of a program whose Initial always returns the same maps.
func codecOf[S any](initial S) *StateCodec[S] {
	return NewStateCodec(func() S { return initial }, func(string) {})
}

func seeded() counts { return counts{"seed": 1} }

func grownCodec() *StateCodec[grown] {
	return codecOf(grown{Plain: seeded(), Omitted: seeded(), Cache: seeded(), Part: part{7, seeded()}, Pointer: &part{7, seeded()}})
}

func expectDecoded[S any](t *testing.T, codec *StateCodec[S], data string, want S) S {
	t.Helper()
	got, err := codec.Decode([]byte(data))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%s is restored as %#v, %v", data, got, err)
	}
	return got
}

func TestNewMapGetsItsInitialEntriesUnlessItsTagCanOmitIt(t *testing.T) {
	for data, want := range map[string]grown{
		`{}`:           {Plain: seeded(), Omitted: counts{}, Part: part{Inner: counts{}}},
		`{"Plain":{}}`: {Plain: counts{}, Omitted: counts{}, Part: part{Inner: counts{}}},
		`{"plain":null,"o":{"a":1},"Part":{"Inner":null},"Pointer":{}}`: {Omitted: counts{"a": 1}, Pointer: &part{Inner: counts{}}},
	} {
		expectDecoded(t, grownCodec(), data, want)
	}
}

func TestNewMapInAStructThatItsTagCanOmit(t *testing.T) {
	type limits struct{ Max counts }
	type state struct {
		Kept    limits `json:",omitempty"` // which has no effect on a struct
		Omitted limits `json:",omitzero"`
		Own     counts `json:",omitzero"`
	}
	codec := codecOf(state{limits{seeded()}, limits{seeded()}, seeded()})
	expectDecoded(t, codec, `{}`, state{limits{seeded()}, limits{counts{}}, counts{}})
	expectDecoded(t, codec, `{"Omitted":{}}`, state{limits{seeded()}, limits{seeded()}, counts{}})
}

func TestEachRestoreGetsItsOwnInitialEntries(t *testing.T) {
	type state struct {
		Shared counts
		Nested map[string]counts
	}
	shared := seeded()
	var made []string
	codec := NewStateCodec(
		func() state { return state{shared, map[string]counts{"a": seeded()}} },
		func(field string) { made = append(made, field) })
	for range 2 {
		got := expectDecoded(t, codec, `{}`, state{seeded(), map[string]counts{"a": seeded()}})
		got.Shared["seed"]++
		got.Nested["a"]["seed"]++
	}
	if want := []string{"Shared", "Nested", "Shared", "Nested"}; !reflect.DeepEqual(made, want) {
		t.Errorf("the maps %v were reported, want %v", made, want)
	}
}

// Older releases decode with json.Unmarshal alone.
func TestOmittedMapsAreRestoredExactly(t *testing.T) {
	for _, m := range []counts{nil, {}, {"a": 1}} {
		restoresExactly(t, grownCodec(), grown{Plain: m, Omitted: m, Part: part{1, m}, Pointer: &part{2, m}})
		restoresExactly(t, codecOf(&part{Inner: counts{}}), &part{Inner: m})
	}
	restoresExactly(t, codecOf(&part{Inner: counts{}}), nil)
}

func restoresExactly[S any](t *testing.T, codec *StateCodec[S], state S) {
	t.Helper()
	data, err := codec.Encode(state)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := codec.Decode(data); err != nil || !reflect.DeepEqual(got, state) {
		t.Errorf("%s is restored as %#v, %v", data, got, err)
	}
	var old S
	if err := json.Unmarshal(data, &old); err != nil || !reflect.DeepEqual(old, state) {
		t.Errorf("an older release restores %s as %#v, %v", data, old, err)
	}
}
