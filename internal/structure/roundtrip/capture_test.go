package roundtrip

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestCapturedStateIgnoresLaterChanges(t *testing.T) {
	type row struct {
		Tags  []string
		Pair  [2]*int
		Sets  []map[int]bool
		At    *time.Time
		Addr  netip.Addr
		Empty []int
	}
	first := &row{[]string{"a"}, [2]*int{new(1)}, []map[int]bool{{1: true}, {}, nil}, new(time.Unix(1, 0).UTC()), netip.IPv6Loopback(), []int{}}
	state := map[string]*row{"first": first, "none": nil}
	codec := NewStateCodec(state)
	want, err := codec.Encode(&state)
	encode := codec.Capture(&state)
	if err != nil || encode == nil {
		t.Fatalf("the state was not captured: %v", err)
	}
	first.Tags[0], *first.Pair[0], first.Sets[0][2], first.Sets[1][2], *first.At = "b", 2, true, true, time.Time{}
	first.Addr, state["second"] = netip.Addr{}, &row{}
	if got, err := encode(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the captured state is %s, %v; want %s", got, err, want)
	}
}

func isCaptured[S any](state S) bool { return new(StateCodec[S]).Capture(&state) != nil }

// interned stands for a type whose methods read a table that Apply fills.
type interned int

func (n interned) MarshalText() ([]byte, error) { return fmt.Append(nil, int(n)), nil }

type day time.Time

func (d day) MarshalText() ([]byte, error) { return []byte(time.Time(d).Format(time.DateOnly)), nil }

func TestCaptureLeavesWhatItCannotCopy(t *testing.T) {
	type list struct{ Next *list }
	type indexed struct {
		Index map[int]int `json:"-"`
	}
	shared := []int{1, 2}
	for name, captured := range map[string]bool{
		"shared memory":            isCaptured([][]int{shared, shared[1:]}),
		"a recursive type":         isCaptured(list{}),
		"an interface":             isCaptured(box[any]{}),
		"a lock":                   isCaptured([]box[sync.Mutex]{}),
		"an atomic number":         isCaptured([]atomic.Int64{}),
		"a skipped map":            isCaptured(indexed{}),
		"an unexported slice":      isCaptured(struct{ s []int }{shared}),
		"a pointer as a key":       isCaptured(map[*int]int{}),
		"a slice with methods":     isCaptured(bag{}),
		"a pointer with methods":   isCaptured(&text{}),
		"a value with methods":     isCaptured([]interned{}),
		"a time with own methods":  isCaptured([]day{}),
		"a key with methods":       isCaptured(map[interned]int{}),
		"a pointer to a time zone": isCaptured(time.UTC),
	} {
		if captured {
			t.Errorf("a state with %s was captured", name)
		}
	}
}

func TestDetachedCopyHasTheVerdictOfItsState(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 0)), selfEncodingSamples()}
	var detached int
	for range long.Size(1000, 20_000) {
		state := g.newValue(g.newType(g.IntN(4)))
		detach, ok := detacherOf(state.Type(), nil)
		if !ok || detach == nil {
			continue
		}
		copied, original := reflect.New(state.Type()).Elem(), memory{}
		copied.Set(state)
		if detach(copied, &original); original.findShared() {
			continue
		}
		detached++
		_, want := roundTrip(state, sameState)
		_, got := roundTrip(copied, sameState)
		if (got == nil) != (want == nil) || observe(copied, true) != observe(state, true) {
			t.Fatalf("%#v (%v) was copied as %#v (%v)", state, want, copied, got)
		}
	}
	if detached < 50 {
		t.Errorf("only %d states were copied", detached)
	}
}

// BenchmarkSnapshotPause measures the two steps of a snapshot for which changes wait, and Encode for comparison.
func BenchmarkSnapshotPause(b *testing.B) {
	type row struct {
		Name   string
		Amount int
		Tags   []string
		At     time.Time
	}
	state := map[string]row{}
	for i := range 100_000 {
		state[fmt.Sprint("account-", i)] = row{fmt.Sprint("name-", i), i, []string{"web", "gift"}, time.Unix(int64(i), 0).UTC()}
	}
	codec := NewStateCodec(map[string]row{})
	for name, step := range map[string]func(){
		"Capture": func() { codec.Capture(&state) },
		"Digest":  func() { Digest(&state) },
		"Encode":  func() { _, _ = codec.Encode(&state) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				step()
			}
		})
	}
}
