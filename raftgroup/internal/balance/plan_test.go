package balance

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// model is a cluster in which all nodes decide at once. The first voter of a group leads.
type model struct {
	t      testing.TB
	random *rand.Rand
	nodes  []placement.Node
	groups []Group
	uneven map[id.Node]Uneven
	before []Node // the loads of the previous round
	moves  int
}

func node(i int) id.Node { return id.Node{byte(i), 1} }

// newModel places the groups on the first old nodes.
func newModel(t testing.TB, seed uint64, nodes []placement.Node, old, groups, voters int) *model {
	m := &model{t: t, random: rand.New(rand.NewPCG(seed, 1)), nodes: nodes, uneven: make(map[id.Node]Uneven)}
	for g := range groups {
		plan := placement.Choose(id.Structure{byte(seed), byte(g), byte(g >> 8)}, nodes[:old], placement.Options{Voters: voters})
		m.groups = append(m.groups, Group{Voters: plan.Voters})
	}
	m.before = m.loads()
	return m
}

func nodesIn(centers, count int) (nodes []placement.Node) {
	for i := range count {
		nodes = append(nodes, placement.Node{ID: node(i), DataCenter: fmt.Sprint(i % centers), Capacity: 1})
	}
	return nodes
}

func (m *model) loads() (loads []Node) {
	for _, n := range m.nodes {
		loads = append(loads, Node{Node: n})
	}
	for _, g := range m.groups {
		loads[g.Voters[0][0]].Leaders++
		for _, n := range g.Voters {
			loads[n[0]].Voters++
			if slices.Contains(g.Subscribers, n) {
				loads[n[0]].Subscribed++
			}
		}
	}
	return loads
}

// view shares the voter slices with the model.
func (m *model) view(self id.Node, loads []Node) View {
	v := View{Self: self, Nodes: loads, Before: m.uneven[self], Seed: m.random.Uint64()}
	for _, g := range m.groups {
		if g.Voters[0] == self {
			v.Groups = append(v.Groups, g)
		}
	}
	return v
}

// round reports whether any node has more to do. A third of the peers' loads are a further round old, and a tenth of the moves fail.
func (m *model) round() (busy bool) {
	now := m.loads()
	var views []View
	for i, n := range m.nodes {
		seen := slices.Clone(now)
		for k := range seen {
			if k != i && m.random.IntN(3) == 0 {
				seen[k] = m.before[k]
			}
		}
		views = append(views, m.view(n.ID, seen))
	}
	busy, m.before = !slices.Equal(now, m.before), now
	for _, v := range views {
		moves, uneven := Plan(v)
		if len(moves) > maxCopies+maxTransfers || len(moves) > 0 && IsEven(v) {
			m.t.Fatalf("%d moves for %v", len(moves), v.Nodes)
		}
		m.uneven[v.Self], busy = uneven, busy || uneven != Uneven{}
		for _, move := range moves {
			if m.random.IntN(10) > 0 {
				m.apply(v.Groups[move.Group].Voters, move)
			}
		}
	}
	return busy
}

func (m *model) apply(voters []id.Node, move Move) {
	was := placement.SpreadOf(voters, m.nodes)
	from, to := slices.Index(voters, move.From), slices.Index(voters, move.To)
	if voters[from] = move.To; to >= 0 {
		voters[to] = move.From
	}
	if to >= 0 && from != 0 || m.nodes[move.From[0]].DataCenter != m.nodes[move.To[0]].DataCenter || placement.SpreadOf(voters, m.nodes).Compare(was) < 0 {
		m.t.Fatalf("illegal move %+v to %v", move, voters)
	}
	m.moves++
}

// settle runs until nothing is left to do, and checks that it stays so.
func (m *model) settle() {
	m.t.Helper()
	for rounds := 0; m.round(); rounds++ {
		if rounds == 300 {
			m.t.Fatalf("no convergence after %d moves: %v", m.moves, m.loads())
		}
	}
	for range 5 {
		if m.round() {
			m.t.Fatalf("moving again: %v", m.loads())
		}
	}
}

// expectEven allows 1.3 times a node's share of its data center, or three more than a small share.
func (m *model) expectEven() {
	m.t.Helper()
	loads := m.loads()
	for _, n := range loads {
		var capacity, leaders, voters int
		for _, o := range loads {
			if o.DataCenter == n.DataCenter {
				capacity, leaders, voters = capacity+int(o.Capacity), leaders+o.Leaders, voters+o.Voters
			}
		}
		above := func(count, total int) bool {
			share := float64(total*int(n.Capacity)) / float64(capacity)
			return float64(count) > max(1.3*share, share+3)
		}
		if above(n.Leaders, leaders) || above(n.Voters, voters) {
			m.t.Fatalf("%v is overloaded among %v", n, loads)
		}
	}
}

func forSeeds(t *testing.T, test func(*testing.T, uint64, *rand.Rand)) {
	for seed := range long.Seeds[uint64](12, 120) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed, rand.New(rand.NewPCG(seed, 2))) })
	}
}

func TestGrowthConverges(t *testing.T) {
	forSeeds(t, func(t *testing.T, seed uint64, r *rand.Rand) {
		nodes, voters := nodesIn(1+r.IntN(3), 9+r.IntN(12)), 1+2*r.IntN(3)
		for i := range nodes {
			nodes[i].Capacity += uint32(r.Uint64N(1 + seed%2))
		}
		m := newModel(t, seed, nodes, 5+r.IntN(4), 100+r.IntN(300), voters)
		for i := range m.groups {
			m.groups[i].Subscribers = []id.Node{node(r.IntN(len(nodes))), node(0)}[:seed%3]
		}
		m.settle()
		m.expectEven()
		if limit := len(m.groups) * (voters + 2); m.moves > limit {
			t.Errorf("%d moves, want at most %d", m.moves, limit)
		}
	})
}

// Racks and newcomers can rule out an even result, but never convergence.
func TestConstrainedClusterConverges(t *testing.T) {
	forSeeds(t, func(t *testing.T, seed uint64, r *rand.Rand) {
		nodes := nodesIn(1+r.IntN(3), 4+r.IntN(30))
		for i := range nodes {
			nodes[i].Rack, nodes[i].Newcomer, nodes[i].Capacity = fmt.Sprint(r.IntN(3)), r.IntN(4) == 0, uint32(r.IntN(5))
		}
		newModel(t, seed, nodes, 3, 10+r.IntN(200), 3).settle()
	})
}

func TestThreeToSixNodes(t *testing.T) {
	forSeeds(t, func(t *testing.T, seed uint64, _ *rand.Rand) {
		m := newModel(t, seed, nodesIn(1+int(seed%3), 6), 3, 300, 3)
		for i := range m.groups {
			m.groups[i].Subscribers = []id.Node{node(0), node(1), node(2)}[:seed%4]
		}
		m.settle()
		m.expectEven()
		if m.moves > 750 { // 450 voters and 150 leaders would make it exactly even
			t.Errorf("%d moves", m.moves)
		}
	})
}

func TestSubscribedVotersMoveLast(t *testing.T) {
	m := newModel(t, 1, nodesIn(1, 4), 3, 300, 3)
	for i := range m.groups {
		m.groups[i].Subscribers = []id.Node{node(i % 3)}
	}
	m.settle()
	m.expectEven()
	for _, g := range m.groups {
		if !slices.Contains(g.Voters, g.Subscribers[0]) {
			t.Fatalf("a subscriber lost its vote: %+v", g)
		}
	}
}

// leading returns the view of node 0 among three nodes that vote in all groups.
func leading(counts ...int) View {
	v := View{Self: node(0), Groups: slices.Repeat([]Group{{Voters: []id.Node{node(0), node(1), node(2)}}}, counts[0])}
	for i, n := range nodesIn(1, 3) {
		v.Nodes = append(v.Nodes, Node{Node: n, Leaders: counts[i]})
	}
	return v
}

func TestHysteresis(t *testing.T) {
	for _, c := range []struct {
		own, others   int
		started, want bool
	}{{120, 100, false, false}, {121, 100, false, true}, {110, 100, true, true}, {107, 100, true, false}, {3, 0, false, false}, {4, 0, false, true}} {
		v := leading(c.own, c.others, c.others)
		v.Before.Leaders = c.started
		if _, uneven := Plan(v); uneven.Leaders != c.want {
			t.Errorf("%+v: got %t", c, uneven.Leaders)
		}
	}
}

func TestLeaderChoice(t *testing.T) {
	v := leading(900, 0, 0)
	v.Nodes[2].Disabled = true
	for i := range v.Groups {
		v.Groups[i].Subscribers = []id.Node{node(i % 3)}
	}
	moves, _ := Plan(v)
	if again, _ := Plan(v); len(moves) != maxTransfers || !reflect.DeepEqual(moves, again) {
		t.Fatalf("planned %v, then %v", moves, again)
	}
	for _, m := range moves {
		if m.To != node(1) || m.Group%3 != 1 {
			t.Fatalf("%+v does not go to an enabled node with a subscriber", m)
		}
	}
}

// BenchmarkPlan is one node's round with 10,000 groups, just after three nodes became six.
func BenchmarkPlan(b *testing.B) {
	m := newModel(b, 1, nodesIn(1, 6), 3, 10_000, 3)
	v := m.view(node(0), m.loads())
	for b.Loop() {
		Plan(v)
	}
}
