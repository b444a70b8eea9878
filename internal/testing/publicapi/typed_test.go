package publicapi

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
)

func TestTypedMachine(t *testing.T) {
	inVirtualCluster(t, 3, func(t *testing.T, c virtualCluster) {
		machine := copycat.TypedMachine[map[uint64]float64, float64, int]{
			Initial: func() map[uint64]float64 { return map[uint64]float64{} },
			Apply: func(byNumber *map[uint64]float64, value float64, c copycat.Commit) int {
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
		c.expect(err, copycat.ErrCodec)

		c.expect(first.View(c.ctx(), copycat.LocalRead, nil), copycat.ErrInvalidOptions)

		c.awaitSnapshot(1, 3)
		machine.ChangeCodec = oneWayCodec{}
		second, err := machine.Subscribe(c.ctx(), c.node(1), &c.id)
		c.expect(err, nil)
		c.expect(second.Send(c.ctx(), 1), copycat.ErrCodec)
		_, err = second.Propose(c.ctx(), 1)
		c.expect(err, copycat.ErrCodec)
		c.expect(second.View(c.ctx(), copycat.Linearizable, func(got map[uint64]float64) {
			if !reflect.DeepEqual(got, map[uint64]float64{1: 0.5, 3: 7}) {
				t.Errorf("the restored copy has %v", got)
			}
		}), nil)

		if commits := c.status(1).Commits; commits != 3 {
			t.Errorf("%d changes are committed, including those that their proposer cannot decode", commits)
		}

		_, err = copycat.TypedMachine[int, int, int]{}.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, copycat.ErrNoProvider)
	})
}

// inPlaceCodec overwrites what it decodes.
type inPlaceCodec struct{ copycat.Codec[string] }

func (inPlaceCodec) Decode(data []byte) (string, error) {
	defer clear(data)
	return string(data), nil
}

func TestTypedChangeSurvivesItsCheck(t *testing.T) {
	inVirtualCluster(t, 100, func(t *testing.T, c virtualCluster) {
		typed, err := copycat.TypedMachine[string, string, string]{
			Apply:       func(s *string, change string, _ copycat.Commit) string { *s += change; return *s },
			ChangeCodec: inPlaceCodec{copycat.DefaultCodec[string]()},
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
		swap := copycat.TypedMachine[string, string, string]{
			Initial: func() string { return "initial" },
			Apply:   func(s *string, next string, _ copycat.Commit) (old string) { old, *s = *s, next; return old },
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
		machine := copycat.TypedMachine[map[string]any, []string, int]{
			Initial: func() map[string]any { return map[string]any{"count": 0} },
			Apply: func(s *map[string]any, _ []string, _ copycat.Commit) int {
				count, _ := (*s)["count"].(int)
				(*s)["count"] = count + 1
				return count + 1
			},
		}
		first, err := machine.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		_, err = first.Propose(c.ctx(), []string{"\xff"})
		c.expect(err, copycat.ErrCodec)
		const changes = 5
		for range changes {
			c.expect(first.Send(c.ctx(), nil), nil)
		}
		c.expect(<-first.Errors(), copycat.ErrCodec)
		second, err := machine.Subscribe(c.ctx(), c.node(1), &c.id)
		c.expect(err, nil)
		if count, err := second.Propose(c.ctx(), nil); count != changes+1 || err != nil {
			t.Fatalf("the second copy counts %d, %v", count, err)
		}
	})
}

// Plain data is checked while the snapshot is written, after Capture has succeeded.
func TestTypedPlainStateThatJSONWouldAlterIsReplayed(t *testing.T) {
	inVirtualCluster(t, 3, func(t *testing.T, c virtualCluster) {
		machine := copycat.TypedMachine[[]string, string, string]{
			Apply: func(s *[]string, word string, _ copycat.Commit) string {
				*s = append(*s, word)
				return (*s)[0]
			},
		}
		first, err := machine.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		for range 5 {
			c.expect(first.Send(c.ctx(), "\xff"), nil)
		}
		c.expect(<-first.Errors(), copycat.ErrCodec)
		second, err := machine.Subscribe(c.ctx(), c.node(1), &c.id)
		c.expect(err, nil)
		if word, err := second.Propose(c.ctx(), "later"); word != "\xff" || err != nil {
			t.Fatalf("the second copy has %q, %v", word, err)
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
			replica, err := copycat.TypedMachine[state, int, int]{
				Initial: func() state { return state{Seed: 7 + node, cache: map[int]int{}} },
				Apply:   func(s *state, _ int, _ copycat.Commit) int { return s.Seed + len(s.cache) },
			}.Subscribe(c.ctx(), c.node(node), &c.id)
			c.expect(err, nil)
			if seed, err := replica.Propose(c.ctx(), 0); seed != 7 || err != nil {
				t.Fatalf("node %d has the seed %d, %v", node, seed, err)
			}
		}
	})
}

func TestTypedResultBelongsToTheCaller(t *testing.T) {
	inVirtualCluster(t, 100, func(t *testing.T, c virtualCluster) {
		waiting, err := copycat.TypedMachine[[]string, string, []string]{Apply: func(list *[]string, name string, _ copycat.Commit) []string {
			*list = append(*list, name)
			return *list
		}}.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		for _, name := range []string{"zoe", "max", "amy"} {
			result, err := waiting.Propose(c.ctx(), name)
			c.expect(err, nil)
			slices.Sort(result)
		}
		c.expect(waiting.View(c.ctx(), copycat.Linearizable, func(list []string) {
			if !slices.Equal(list, []string{"zoe", "max", "amy"}) {
				t.Errorf("the state is %v", list)
			}
		}), nil)
	})
}
