package copycat

import (
	"errors"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/structure/typed"
)

func TestTypedMachine(t *testing.T) {
	inVirtualCluster(t, 3, func(t *testing.T, c virtualCluster) {
		machine := TypedMachine[map[uint64]float64, float64, int]{
			Initial: func() map[uint64]float64 { return map[uint64]float64{} },
			Apply: func(byNumber *map[uint64]float64, value float64, c Commit) int {
				(*byNumber)[c.First] = value
				return len(*byNumber)
			},
			DiscardUnknown: true,
		}
		first, err := machine.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		c.expect(first.Send(c.ctx(), 0.5), nil)
		c.expect(first.Subscription.Send(c.ctx(), []byte("no number")), nil)
		if n, err := first.Propose(c.ctx(), 7); n != 2 || err != nil {
			t.Fatalf("Propose returned %d, %v", n, err)
		}
		_, err = first.Propose(c.ctx(), math.NaN())
		c.expect(err, ErrCodec)

		c.expect(first.View(c.ctx(), LocalRead, nil), ErrInvalidOptions)

		c.awaitSnapshot(1, 3)
		machine.ChangeCodec = oneWayCodec{}
		second, err := machine.Subscribe(c.ctx(), c.node(1), &c.id)
		c.expect(err, nil)
		c.expect(second.Send(c.ctx(), 1), ErrCodec)
		_, err = second.Propose(c.ctx(), 1)
		c.expect(err, ErrCodec)
		c.expect(second.View(c.ctx(), Linearizable, func(got map[uint64]float64) {
			if !reflect.DeepEqual(got, map[uint64]float64{1: 0.5, 3: 7}) {
				t.Errorf("the restored copy has %v", got)
			}
		}), nil)

		if commits := c.status(1).Commits; commits != 3 {
			t.Errorf("%d changes are committed, including those that their proposer cannot decode", commits)
		}

		_, err = TypedMachine[int, int, int]{}.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, ErrNoProvider)
	})
}

// inPlaceCodec overwrites what it decodes.
type inPlaceCodec struct{ stringCodec }

func (inPlaceCodec) Decode(data []byte) (string, error) {
	defer clear(data)
	return string(data), nil
}

func TestTypedChangeSurvivesItsCheck(t *testing.T) {
	inVirtualCluster(t, 100, func(t *testing.T, c virtualCluster) {
		typed, err := TypedMachine[string, string, string]{
			Apply:       func(s *string, change string, _ Commit) string { *s += change; return *s },
			ChangeCodec: inPlaceCodec{},
		}.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		c.expect(typed.Send(c.ctx(), "a"), nil)
		if got, err := typed.Propose(c.ctx(), "b"); got != "ab" || err != nil {
			t.Fatalf("the state is %q, %v", got, err)
		}
	})
}

type oneWayCodec struct{}

func (oneWayCodec) Encode(float64) ([]byte, error) { return nil, nil }
func (oneWayCodec) Decode([]byte) (float64, error) { return 0, errors.ErrUnsupported }

func TestTypedStateOfNoBytesIsNotTheInitialState(t *testing.T) {
	inVirtualCluster(t, 1, func(t *testing.T, c virtualCluster) {
		swap := TypedMachine[string, string, string]{
			Initial: func() string { return "initial" },
			Apply:   func(s *string, next string, _ Commit) (old string) { old, *s = *s, next; return old },
		}
		for node, want := range []string{"initial", ""} {
			typed, err := swap.Subscribe(c.ctx(), c.node(node), &c.id)
			c.expect(err, nil)
			if old, err := typed.Propose(c.ctx(), ""); old != want || err != nil {
				t.Fatalf("node %d had %q, %v; want %q", node, old, err, want)
			}
			c.awaitSnapshot(1, 1)
		}
	})
}

func TestTypedStateThatJSONWouldAlterIsReplayed(t *testing.T) {
	inVirtualCluster(t, 3, func(t *testing.T, c virtualCluster) {
		machine := TypedMachine[map[string]any, []string, int]{
			Initial: func() map[string]any { return map[string]any{"count": 0} },
			Apply: func(s *map[string]any, _ []string, _ Commit) int {
				count, _ := (*s)["count"].(int)
				(*s)["count"] = count + 1
				return count + 1
			},
		}
		first, err := machine.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		_, err = first.Propose(c.ctx(), []string{"\xff"})
		c.expect(err, ErrCodec)
		const changes = 5
		for range changes {
			c.expect(first.Send(c.ctx(), nil), nil)
		}
		c.expect(<-first.Errors(), ErrCodec)
		second, err := machine.Subscribe(c.ctx(), c.node(1), &c.id)
		c.expect(err, nil)
		if count, err := second.Propose(c.ctx(), nil); count != changes+1 || err != nil {
			t.Fatalf("the second copy counts %d, %v", count, err)
		}
	})
}

func TestTypedCopiesStartFromTheCreatorsState(t *testing.T) {
	type state struct {
		Seed  int
		cache map[int]int
	}
	inVirtualCluster(t, 3, func(t *testing.T, c virtualCluster) {
		for node := range 2 {
			replica, err := TypedMachine[state, int, int]{
				Initial: func() state { return state{Seed: 7 + node, cache: map[int]int{}} },
				Apply:   func(s *state, _ int, _ Commit) int { return s.Seed + len(s.cache) },
			}.Subscribe(c.ctx(), c.node(node), &c.id)
			c.expect(err, nil)
			if seed, err := replica.Propose(c.ctx(), 0); seed != 7 || err != nil {
				t.Fatalf("node %d has the seed %d, %v", node, seed, err)
			}
		}
	})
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

// Programs built with Go 1.26 have stored an escape sequence where they replaced a byte.
func TestTypedBaseWithAnEscapedReplacementIsTheInitialState(t *testing.T) {
	m := TypedMachine[[]string, int, int]{Initial: func() []string { return []string{"\xff", "\ufffd"} }}.newCopy()
	err := m.Restore(strings.NewReader(ability.TypedHeader + `["\ufffd","` + "\ufffd" + `"]` + "\n"))
	m.View(func(state *[]string) {
		if err != nil || (*state)[0] != "\xff" {
			t.Errorf("the state is %+q, %v", *state, err)
		}
	})
}

func TestDefaultCodec(t *testing.T) {
	checkCodec(t, []byte("\xff"), "\xff")
	checkCodec(t, []byte{}, "")
	checkCodec(t, "\xff", "\xff")
	checkCodec(t, "", "")
	checkCodec(t, map[string]int{"a": 1}, `{"a":1}`)
	checkCodec(t, *big.NewInt(7), "7")
}

// Stored structures are found by these IDs, so they must never change.
func TestNamedIDIsStable(t *testing.T) {
	want, err := ParseID("2SVYGCEFJM0RX810AARAKZ71K5")
	if got := NamedID("accounts"); err != nil || *got != *want || *got == *NamedID("Accounts") {
		t.Fatalf("got %s, want %s (%v)", got, want, err)
	}
}

func TestTypedResultBelongsToTheCaller(t *testing.T) {
	inVirtualCluster(t, 100, func(t *testing.T, c virtualCluster) {
		waiting, err := TypedMachine[[]string, string, []string]{Apply: func(list *[]string, name string, _ Commit) []string {
			*list = append(*list, name)
			return *list
		}}.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		for _, name := range []string{"zoe", "max", "amy"} {
			result, err := waiting.Propose(c.ctx(), name)
			c.expect(err, nil)
			slices.Sort(result)
		}
		c.expect(waiting.View(c.ctx(), Linearizable, func(list []string) {
			if !slices.Equal(list, []string{"zoe", "max", "amy"}) {
				t.Errorf("the state is %v", list)
			}
		}), nil)
	})
}

func TestTypedResultIsClonedOnlyForACaller(t *testing.T) {
	m := TypedMachine[int, int, *int]{Apply: func(n *int, add int, _ Commit) *int { *n += add; return n }}.newCopy()
	apply := func() *int {
		first, _ := m.Apply(1, [][]byte{[]byte("1"), []byte("1")})[0].(typed.Result[*int])
		return first.Value
	}
	var own *int
	m.View(func(state *int) { own = state })
	if apply() != own {
		t.Error("a result that nobody waits for is cloned")
	}
	if m.Proposing.Add(1); *apply() != 3 {
		t.Error("a result shows the next change")
	}
}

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
