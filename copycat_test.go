package copycat

import (
	"errors"
	"math/big"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

func TestMain(m *testing.M) { os.Exit(nodetest.Run(m)) }

// Stored structures are found by these IDs, so they must never change.
func TestNamedIDIsStable(t *testing.T) {
	want, err := ParseID("2SVYGCEFJM0RX810AARAKZ71K5")
	if got := NamedID("accounts"); err != nil || *got != *want || *got == *NamedID("Accounts") {
		t.Fatalf("got %s, want %s (%v)", got, want, err)
	}
}

func TestOptionsAreCollected(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		opts []AllocationOption
		want engine.Options
	}{
		{nil, engine.Options{}},
		{[]AllocationOption{WithDataCenterReplicas(2)}, engine.Options{Voters: 3, DataCenters: 2}},
		{[]AllocationOption{WithDataCenterReplicas(5)}, engine.Options{Voters: 5, DataCenters: 5}},
		{[]AllocationOption{WithVoters(5), WithDataCenterReplicas(2)}, engine.Options{Voters: 5, DataCenters: 2}},
		{[]AllocationOption{WithPinnedDataCenters("a", "b"), WithPreferredDataCenter("b"), WithLearnersPerDataCenter(1)},
			engine.Options{PinnedDataCenters: []string{"a", "b"}, PreferredDataCenter: "b", LearnersPerDataCenter: 1}},
	} {
		got, err := collect(c.opts)
		if err != nil || !reflect.DeepEqual(got.Options, c.want) {
			t.Errorf("%+v, %v; want %+v", got.Options, err, c.want)
		}
	}
	for i, o := range []AllocationOption{WithVoters(0), WithVoters(2), WithVoters(11), WithDataCenterReplicas(0), WithLearnersPerDataCenter(-1), WithLearnersPerDataCenter(17), nil} {
		if _, err := collect([]AllocationOption{o}); !errors.Is(err, ErrInvalidOptions) {
			t.Errorf("option %d: %v, want ErrInvalidOptions", i, err)
		}
	}
}

func TestOptionsHas(t *testing.T) {
	have := Options{Voters: 5, PinnedDataCenters: []string{"a", "b"}, PreferredDataCenter: "a", VoterDataCenters: []string{"a", "b"}}
	for i, c := range []struct {
		opts []AllocationOption
		has  bool
	}{
		{nil, true},
		{[]AllocationOption{WithVoters(5), WithPreferredDataCenter("A"), WithPinnedDataCenters("B", "a"), WithReadDelay(0)}, true},
		{[]AllocationOption{WithVoters(3)}, false},
		{[]AllocationOption{WithVoters(4)}, false},
		{[]AllocationOption{nil}, false},
		{[]AllocationOption{WithVoters(5), WithReadDelay(time.Second)}, false},
		{[]AllocationOption{WithPinnedDataCenters()}, false},
		{[]AllocationOption{WithVoterDataCenters("b", "a")}, false},
	} {
		if got := have.Has(c.opts...); got != c.has {
			t.Errorf("case %d: Has reports %t", i, got)
		}
	}
}

// TestBackupOptionsArePassedOn stands in for a conversion, which the compiler refuses because the types of Progress differ.
func TestBackupOptionsArePassedOn(t *testing.T) {
	t.Parallel()
	ids, names, progress := []ID{{1}}, []string{"a"}, func(BackupProgress) {}
	write, read := BackupOptions{ids, []ID{{2}}, 3, progress, names, true}, RestoreOptions{ids, progress, names, true, true} // unkeyed: a new field fails to compile
	for _, pair := range [][2]any{{write, write.internal()}, {read, read.internal()}} {
		public, internal := reflect.ValueOf(pair[0]), reflect.ValueOf(pair[1])
		for field, want := range public.Fields() {
			got := internal.FieldByName(field.Name)
			if !got.IsValid() || got.IsZero() || got.Kind() != reflect.Func && !reflect.DeepEqual(got.Interface(), want.Interface()) {
				t.Errorf("%s.%s is not passed on", public.Type(), field.Name)
			}
		}
	}
}

func checkCodec[T any](t *testing.T, value T, want string) {
	t.Helper()
	data, err := DefaultCodec[T]().Encode(value)
	if err != nil || data == nil || string(data) != want {
		t.Fatalf("%v encodes to %q, %v", value, data, err)
	}
	back, err := DefaultCodec[T]().Decode(data)
	clear(data)
	if again, _ := DefaultCodec[T]().Encode(value); err != nil || !reflect.DeepEqual(back, value) || string(again) != want {
		t.Fatalf("%v came back as %v, %v", value, back, err)
	}
}

func TestDefaultCodec(t *testing.T) {
	checkCodec(t, []byte("\xff"), "\xff")
	checkCodec(t, []byte{}, "")
	checkCodec(t, "\xff", "\xff")
	checkCodec(t, "", "")
	checkCodec(t, map[string]int{"a": 1}, `{"a":1}`)
	checkCodec(t, *big.NewInt(7), "7")
}

// Programs built with Go 1.26 have stored an escape sequence where they replaced a byte.
func TestTypedBaseWithAnEscapedReplacementIsTheInitialState(t *testing.T) {
	m := TypedMachine[[]string, int, int]{Initial: func() []string { return []string{"\xff", "\ufffd"} }}.newCopy()
	err := m.Restore(strings.NewReader(ability.TypedHeader + `["\ufffd","` + "\ufffd" + `"]` + "\n"))
	viewErr := m.View(t.Context(), true, func(state []string) {
		if err != nil || state[0] != "\xff" {
			t.Errorf("the state is %+q, %v", state, err)
		}
	})
	if viewErr != nil {
		t.Error(viewErr)
	}
}

type amount struct{ Cents int }

var summingAmounts = TypedMachine[amount, amount, int]{Apply: func(sum *amount, add amount, _ Commit) int {
	sum.Cents += add.Cents
	return sum.Cents
}}

func TestTypedDefaultDigest(t *testing.T) {
	digestAfter := func(spec TypedMachine[amount, amount, int], change string) string {
		m := spec.newCopy()
		m.Apply(1, [][]byte{[]byte(change)})
		return string(m.StateDigest())
	}
	if digestAfter(summingAmounts, `{"Cents":1}`) == digestAfter(summingAmounts, `{"Cents":2}`) {
		t.Error("two states have one digest")
	}
	discarding, wrapped, disabled := summingAmounts, summingAmounts, summingAmounts
	discarding.DiscardUnknown = true
	wrapped.StateCodec = struct{ JSONCodec[amount] }{}
	disabled.Digest = func(*amount) []byte { return nil }
	for i, spec := range []TypedMachine[amount, amount, int]{discarding, wrapped, disabled} {
		if digestAfter(spec, `{"Cents":1}`) != "" {
			t.Errorf("machine %d has a digest", i)
		}
	}
}

func TestTypedLossesOfAChangeAndAState(t *testing.T) {
	for _, c := range []struct {
		data           string
		dropped, wrong bool
	}{
		{`{"Cents":1}`, false, false},
		{`{"New":null}`, false, false},
		{`{"New":false}`, true, false},
		{`{"New":{}}`, true, false},
		{`{"Old":0,"New":true}`, true, true},
	} {
		for _, discard := range []bool{false, true} {
			spec := summingAmounts
			spec.DiscardUnknown = discard
			m := spec.newCopy()
			expect := func(after string, dropped, wrong bool) {
				_, err := m.Capture()
				if (m.Dropped() != nil) != dropped || (err != nil) != dropped || (m.CheckComplete() != nil) != wrong {
					t.Errorf("after %s of %s (discard: %t): %v, %v, %v", after, c.data, discard, m.Dropped(), err, m.CheckComplete())
				}
			}
			restore := func(state string) {
				if err := m.Restore(strings.NewReader(ability.TypedHeader + state)); err != nil {
					t.Fatal(err)
				}
			}
			m.Apply(1, [][]byte{[]byte(c.data), []byte(`{}`)})
			expect("a change", c.dropped && !discard, c.wrong && !discard)
			m.Apply(3, [][]byte{[]byte(`{"Later":1}`)})
			expect("a later value", !discard, !discard)
			restore(c.data)
			expect("a snapshot", c.dropped && !discard, c.wrong && !discard)
			restore(`{}`)
			expect("a known snapshot", false, false)
		}
	}
}
