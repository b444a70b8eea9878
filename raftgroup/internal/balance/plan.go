package balance

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// Limits for one round of one node.
const (
	maxTransfers = 64
	maxCopies    = 8
)

// Node is a voting node, with the load that it reported.
type Node struct {
	placement.Node
	Leaders    int
	Voters     int  // leaders included
	Subscribed int  // voters with a subscription on this node
	Disabled   bool // nothing moves to or from it
}

// Group is a group that the deciding node leads.
type Group struct {
	Voters      []id.Node
	Learners    []id.Node
	Subscribers []id.Node
	FixedVoters bool // only its leadership may move
}

// View is the input of one round. Plan does not change it.
type View struct {
	Self   id.Node
	Nodes  []Node // data centers are spelled alike
	Groups []Group
	Before Uneven // from the previous round
	Seed   uint64
}

// Uneven says which counts the node can improve, in this round or a later one.
type Uneven struct{ Leaders, Voters bool }

// Move transfers leadership if To already votes. Otherwise it moves the voter on From, with its
// leadership if it leads.
type Move struct {
	Group    int // index into View.Groups
	From, To id.Node
}

// Plan returns the moves of one round, at most one for each group.
func Plan(v View) ([]Move, Uneven) {
	r, ok := newRound(v)
	if !ok {
		return nil, Uneven{}
	}
	uneven := Uneven{Leaders: r.even(r.leaderScale())}
	uneven.Voters = r.even(r.voterScale())
	if uneven == (Uneven{}) {
		r.lastResort = true
		uneven.Leaders = r.even(r.leaderScale())
	}
	return r.moves, uneven
}

// IsEven reports whether the counts alone rule out any move. It does not need View.Groups.
func IsEven(v View) bool {
	r, ok := newRound(v)
	return !ok || len(r.leaderScale().unevenPairs())+len(r.voterScale().unevenPairs()) == 0
}

// round holds the state of one call of Plan.
type round struct {
	View
	self              int // index into Nodes
	random            *rand.Rand
	moves             []Move
	transfers, copies int
	lastResort        bool // neither a transfer nor a follower's move helps

	// Built by index, which an even cluster never calls.
	places   []placement.Node
	votingOn map[id.Node][]int // groups, in random order
	taken    []bool            // by group
}

// newRound reports false if the deciding node takes no part.
func newRound(v View) (*round, bool) {
	self := slices.IndexFunc(v.Nodes, func(n Node) bool { return n.ID == v.Self && !n.Disabled })
	return &round{View: v, self: self, random: rand.New(rand.NewPCG(v.Seed, 0))}, self >= 0
}

func (r *round) index() {
	if r.votingOn != nil {
		return
	}
	r.votingOn, r.taken = make(map[id.Node][]int), make([]bool, len(r.Groups))
	for _, n := range r.Nodes {
		r.places = append(r.places, n.Node)
	}
	for _, g := range r.random.Perm(len(r.Groups)) {
		for _, n := range r.Groups[g].Voters {
			r.votingOn[n] = append(r.votingOn[n], g)
		}
	}
}

// even adds moves across the widest gaps first, and reports whether any move is worthwhile.
func (r *round) even(s *scale) (uneven bool) {
	pairs := s.unevenPairs()
	if len(pairs) == 0 {
		return false
	}
	r.index()
	least := r.random.Float64() * s.weight
	widestFirst := func(a, b pair) int { return cmp.Compare(s.gap(b), s.gap(a)) }
	slices.SortStableFunc(pairs, widestFirst)
	for len(pairs) > 0 {
		p := pairs[0]
		g, ok := r.cheapest(s, p)
		uneven = uneven || ok
		if !ok || s.gap(p) < least || !r.add(g, p) {
			pairs = pairs[1:]
			continue
		}
		s.shift(p, slices.Contains(r.Groups[g].Subscribers, r.Nodes[p.from].ID))
		slices.SortStableFunc(pairs, widestFirst)
	}
	return uneven
}

// add records a move unless the round's limit is reached.
func (r *round) add(g int, p pair) bool {
	m := Move{Group: g, From: r.Nodes[p.from].ID, To: r.Nodes[p.to].ID}
	used, limit := &r.copies, maxCopies
	if slices.Contains(r.Groups[g].Voters, m.To) {
		used, limit = &r.transfers, maxTransfers
	}
	if *used == limit {
		return false
	}
	*used++
	r.moves, r.taken[g] = append(r.moves, m), true
	return true
}

// cheapest picks the group to move between two nodes.
func (r *round) cheapest(s *scale, p pair) (best int, ok bool) {
	if !s.exceeds(s.count[p.from], p) {
		return 0, false
	}
	from, to, lowest := r.Nodes[p.from].ID, r.Nodes[p.to].ID, 0
	for _, i := range r.votingOn[from] {
		g := &r.Groups[i]
		if c := g.cost(from, to); !r.taken[i] && (!ok || c < lowest) && r.allows(s, g, p) {
			best, lowest, ok = i, c, true
		}
	}
	return best, ok
}

// cost ranks a move by its drawbacks, of which the first weighs most.
func (g *Group) cost(from, to id.Node) (cost int) {
	for _, drawback := range [...]bool{
		!slices.Contains(g.Voters, to),
		slices.Contains(g.Subscribers, from),
		!slices.Contains(g.Subscribers, to),
		!slices.Contains(g.Learners, to),
	} {
		if cost *= 2; drawback {
			cost++
		}
	}
	return cost
}

// allows reports whether a group may move between two nodes.
func (r *round) allows(s *scale, g *Group, p pair) bool {
	from, to := &r.Nodes[p.from], &r.Nodes[p.to]
	leads := p.from == r.self
	switch {
	case slices.Contains(g.Voters, to.ID):
		return leads
	case g.FixedVoters:
		return false
	case leads && !r.lastResort && r.votersIn(g, from.DataCenter) > 1:
		return false // a follower moves there first, and a transfer follows
	case !leads && slices.Contains(g.Subscribers, from.ID) && !s.exceeds(s.subscribed[p.from], p):
		return false // the replica would stay as an extra copy, and moving detached voters is enough
	}
	then := slices.Clone(g.Voters)
	then[slices.Index(then, from.ID)] = to.ID
	return !placement.Better(then, g.Voters, r.places)
}

func (r *round) votersIn(g *Group, dataCenter string) (count int) {
	for i := range r.Nodes {
		if n := &r.Nodes[i]; n.DataCenter == dataCenter && slices.Contains(g.Voters, n.ID) {
			count++
		}
	}
	return count
}
