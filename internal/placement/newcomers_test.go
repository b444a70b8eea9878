package placement_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

func TestNewcomers(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	for _, c := range []struct {
		name       string
		ages       []float64 // in seconds
		dead, want []int
	}{
		{"three founders", []float64{90, 50, 0}, nil, nil},
		{"one rollout", []float64{1.6, 1.2, 0.8, 0.4, 0}, nil, nil},
		{"a later wave", []float64{17, 17, 17, 15, 15}, nil, []int{3, 4}},
		{"a wave that stayed", []float64{62, 62, 62, 60, 59.9}, nil, nil},
		{"an old cluster", []float64{9000, 9000, 9000, 300, 200}, nil, []int{4}},
		{"two old nodes are a majority", []float64{9000, 9000, 5, 5}, nil, []int{2, 3}},
		{"a founder reboots", []float64{60, 60, 60, 5, 5}, []int{1}, []int{3, 4}},
		{"a dead job vouches for nobody", []float64{70, 70, 70, 68, 66}, []int{3}, []int{3, 4}},
	} {
		var arrivals []placement.Arrival
		for i, age := range slices.Backward(c.ages) {
			at := now.Add(-time.Duration(age * float64(time.Second)))
			arrivals = append(arrivals, placement.Arrival{Node: id.Node{byte(i)}, At: at, Alive: !slices.Contains(c.dead, i)})
		}
		var got []int
		for n := range placement.Newcomers(arrivals, now, 5*time.Minute) {
			got = append(got, int(n[0]))
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("%s: newcomers %v, want %v", c.name, got, c.want)
		}
	}
}

// TestPlanWithNewcomersIsOptimal compares plans with all other sets of voters.
func TestPlanWithNewcomersIsOptimal(t *testing.T) {
	t.Parallel()
	for seed := range uint64(1000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		nodes, sites, racks := make([]placement.Node, 7), 1+rng.IntN(5), 1+rng.IntN(3)
		for i := range nodes {
			nodes[i] = placement.Node{
				ID: id.Node{byte(i + 1)}, DataCenter: fmt.Sprint(rng.IntN(sites)), Rack: fmt.Sprint(rng.IntN(racks)), Newcomer: rng.IntN(2) == 0,
			}
		}
		plan := placement.Choose(id.Structure{byte(seed)}, nodes, placement.Options{Voters: 3 + 2*rng.IntN(2)}).Voters
		for set := range 1 << len(nodes) {
			var other []id.Node
			for i, n := range nodes {
				if set>>i&1 == 1 {
					other = append(other, n.ID)
				}
			}
			if len(other) == len(plan) && placement.Better(plan, other, nodes) {
				t.Fatalf("seed %d: %v is better than %v on %+v", seed, other, plan, nodes)
			}
		}
	}
}

func TestNewcomersGetOnlyAMinority(t *testing.T) {
	t.Parallel()
	for _, opt := range []placement.Options{{}, {DataCenters: 1}} {
		var nodes []placement.Node
		for i := range 9 {
			nodes = append(nodes, placement.Node{ID: id.Node{byte(i)}, DataCenter: fmt.Sprint(i / 6), Newcomer: i >= 3})
		}
		most := 0
		for s := range 100 {
			voters := placement.Choose(id.Structure{byte(s)}, nodes, opt).Voters
			most = max(most, len(slices.DeleteFunc(voters, func(n id.Node) bool { return n[0] < 3 })))
		}
		if most != 1 {
			t.Errorf("%+v: up to %d voters on newcomers, want 1", opt, most)
		}
	}
}

func TestSpellingsAreOneDataCenter(t *testing.T) {
	t.Parallel()
	on := func(names ...string) (nodes []placement.Node) {
		for i, name := range names {
			nodes = append(nodes, placement.Node{ID: id.Node{byte(i + 1)}, DataCenter: name})
		}
		return nodes
	}
	typed, meant := on("berlin", "Berlin", "berlin ", "paris", "Oslo"), on("berlin", "berlin", "berlin", "paris", "oslo")
	for _, opt := range [][2]placement.Options{
		{},
		{{PinnedDataCenters: []string{" BERLIN"}}, {PinnedDataCenters: []string{"berlin"}}},
		{{PreferredDataCenter: "Paris", DataCenters: 2}, {PreferredDataCenter: "paris", DataCenters: 2}},
	} {
		for i := range 30 {
			s := id.Structure{byte(i)}
			got, want := placement.Choose(s, typed, opt[0]), placement.Choose(s, meant, opt[1])
			if !reflect.DeepEqual(got, want) || placement.SpreadOf(got.Voters, typed) != placement.SpreadOf(want.Voters, meant) {
				t.Fatalf("%+v: got %v, want %v", opt[0], got, want)
			}
		}
	}
}
