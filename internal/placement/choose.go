package placement

import (
	"cmp"
	"math"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
)

// DefaultVoters is the number of voters if Options does not say.
const DefaultVoters = 3

// Node is a node that is alive and may hold replicas.
type Node struct {
	ID         id.Node
	DataCenter string
	// Rack is the failure domain inside of the data center; nodes without one
	// count as one rack. The same name in another data center is another rack.
	Rack string
	// Capacity is the node's weight against other nodes; 0 counts as 1. A node
	// that should hold nothing is left out.
	Capacity uint32
	// Newcomer marks a node that may be short-lived. A majority of the voters goes
	// to the other nodes, the established ones, as far as that costs no spread.
	Newcomer bool
}

// Options are the wishes for one structure. The zero value is the default:
// three voters, in up to three data centers, no learners.
type Options struct {
	// Voters is how many voters are wished. 0 or less: DefaultVoters. An even
	// number counts as the odd one below.
	Voters int
	// DataCenters is over how many data centers the voters should spread; 0 or
	// less: as many as the voters allow. It gives way when those data centers
	// have too few nodes.
	DataCenters int
	// LearnersPerDataCenter is how many learners each data center has, in
	// addition to its voters; those without voters too.
	LearnersPerDataCenter int
	// PinnedDataCenters, if not empty, names the only data centers where replicas
	// may be, learners included. It never gives way.
	PinnedDataCenters []string
	// PreferredDataCenter, if not empty, names the data center where the leader
	// should be; if it has a node it gets a voter, the first one of the plan. Of
	// two data centers it gets the majority, if it has the nodes.
	PreferredDataCenter string
	// VoterDataCenters, if not empty, orders the data centers for the voters, among
	// placements that are equally well spread. The others follow by their draws.
	// It has no effect while the nodes are in exactly two data centers.
	VoterDataCenters []string
}

// Plan says where the replicas of a structure should be.
type Plan struct {
	// Voters in rank order: as many as wished, or as there are nodes. A prefix
	// is the answer for fewer voters. Use VoterTarget for an odd number. The
	// first one should lead: without Options.VoterDataCenters, it is the first of Leaders, too.
	Voters []id.Node
	// Learners by the name of their data center, and in it in rank order.
	Learners []id.Node
}

// candidate is a node with its draw for the structure at hand.
type candidate struct {
	Node
	draw draw
}

type rackName struct{ dataCenter, rack string }

// dataCenter and rack hold what has been chosen of them so far.
type dataCenter struct {
	name        string // its DataCenterKey
	nodes       int
	established int // of nodes
	chosen      int
	yields      int // 1: at equal counts the other of two data centers, which is preferred, comes first
}

type rack struct {
	dc     *dataCenter
	nodes  []int // of chooser.nodes; the first chosen ones are taken
	chosen int
}

// chooser holds the nodes that may be chosen. In a rack they are taken in the
// order of their draws, so that the next one of each is known.
type chooser struct {
	nodes []candidate   // by Options.VoterDataCenters and then by draw, the best first
	racks []*rack       // by their best draws
	dcs   []*dataCenter // by their best draws
	// lacking is how many more established nodes the voters need. While it is
	// positive, those come before newcomers with better draws.
	lacking int
}

// Choose says where the replicas of a structure should be. It is a pure
// function: the order of nodes does not matter, and nothing that it is given is
// changed. Of nodes with the same ID one counts. See the package comment for
// what holds when nodes come and go.
func Choose(structure id.Structure, nodes []Node, opt Options) Plan {
	c := newChooser(structure, nodes, opt)
	return c.plan(opt)
}

// Rank returns the plan of Choose, and with it all nodes where the options allow
// a replica: in the order in which they would be taken as voters if that many
// were wished, in any number of data centers.
func Rank(structure id.Structure, nodes []Node, opt Options) (Plan, []id.Node) {
	c := newChooser(structure, nodes, opt)
	plan := c.plan(opt)
	c.putBack()
	c.favor(c.dcs, opt)
	order := make([]id.Node, 0, len(c.nodes))
	for r := c.first(opt); r != nil; r = c.best(anywhere) {
		order = append(order, c.take(r))
	}
	return plan, order
}

// Candidates returns the nodes for the first voters of a structure, best first: those of the plan, and behind
// them all where the options allow a replica, some a second time. The silent ones are left out, and the next
// node of its data center takes the place of each; but where two are silent, all may be, and the rest come last.
func Candidates(structure id.Structure, nodes []Node, opt Options, silent []id.Node) []id.Node {
	silentIn := make(map[string]int)
	for _, n := range nodes {
		if slices.Contains(silent, n.ID) {
			silentIn[DataCenterKey(n.DataCenter)]++
		}
	}
	var hopeful, doubtful []Node
	for _, n := range nodes {
		switch {
		case slices.Contains(silent, n.ID):
		case silentIn[DataCenterKey(n.DataCenter)] < 2:
			hopeful = append(hopeful, n)
		default:
			doubtful = append(doubtful, n)
		}
	}
	plan, others := Rank(structure, hopeful, opt)
	_, last := Rank(structure, doubtful, opt)
	return slices.Concat(plan.Voters, others, last)
}

func newChooser(structure id.Structure, nodes []Node, opt Options) *chooser {
	c := &chooser{}
	nodes = distinct(nodes)
	c.nodes = make([]candidate, 0, len(nodes))
	for _, n := range nodes {
		if opt.Allows(n.DataCenter) {
			n.DataCenter = DataCenterKey(n.DataCenter)
			c.nodes = append(c.nodes, candidate{Node: n, draw: drawOf(structure, n)})
		}
	}
	listed := opt.Listed(nodes)
	slices.SortFunc(c.nodes, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(listed[b.ID], listed[a.ID]), a.draw.compare(b.draw), a.ID.Compare(b.ID))
	})
	c.divide()
	return c
}

// divide notes which nodes are in which rack and data center.
func (c *chooser) divide() {
	racks := make(map[rackName]*rack)
	for i := range c.nodes {
		n := &c.nodes[i]
		r := racks[n.place()]
		if r == nil {
			dc := c.dataCenter(n.DataCenter)
			if dc == nil {
				dc = &dataCenter{name: n.DataCenter}
				c.dcs = append(c.dcs, dc)
			}
			r = &rack{dc: dc}
			racks[n.place()] = r
			c.racks = append(c.racks, r)
		}
		r.nodes = append(r.nodes, i)
		r.dc.nodes++
		r.dc.established += 1 - n.newness()
	}
}

// dataCenter finds a data center with a node that may be chosen, or nil.
func (c *chooser) dataCenter(name string) *dataCenter {
	name = DataCenterKey(name)
	for _, dc := range c.dcs {
		if dc.name == name {
			return dc
		}
	}
	return nil
}

func (c *chooser) plan(opt Options) Plan {
	voters := c.voters(opt) // before the learners
	return Plan{Voters: voters, Learners: c.learners(opt.LearnersPerDataCenter)}
}

// distinct returns the nodes sorted by ID, each once.
func distinct(nodes []Node) []Node {
	nodes = slices.Clone(nodes)
	slices.SortFunc(nodes, compareNodes)
	return slices.CompactFunc(nodes, func(a, b Node) bool { return a.ID == b.ID })
}

func compareNodes(a, b Node) int {
	return cmp.Or(a.ID.Compare(b.ID), cmp.Compare(a.DataCenter, b.DataCenter), cmp.Compare(a.Rack, b.Rack), cmp.Compare(a.Capacity, b.Capacity),
		cmp.Compare(a.newness(), b.newness()))
}

// best returns the rack whose next node is next among the data centers that are
// allowed, or nil: the one with the fewest of the structure's replicas in its
// data center, then in itself, then by order.
func (c *chooser) best(allowed func(*dataCenter) bool) *rack {
	var best *rack
	for _, r := range c.racks {
		if r.chosen == len(r.nodes) || !allowed(r.dc) {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(r.dc.chosen, best.dc.chosen), cmp.Compare(r.dc.yields, best.dc.yields),
			cmp.Compare(r.chosen, best.chosen), c.order(c.next(r), c.next(best))) < 0 {
			best = r
		}
	}
	return best
}

// next is the place of the rack's next node in the order of draws.
func (c *chooser) next(r *rack) int {
	if c.lacking > 0 {
		return slices.MinFunc(r.nodes[r.chosen:], c.order)
	}
	return r.nodes[r.chosen]
}

// order compares two nodes, given by their places in the order of draws.
func (c *chooser) order(a, b int) int {
	if c.lacking > 0 {
		return cmp.Or(cmp.Compare(c.nodes[a].newness(), c.nodes[b].newness()), cmp.Compare(a, b))
	}
	return cmp.Compare(a, b)
}

// newness is 1 for a newcomer and 0 for an established node.
func (n *Node) newness() int {
	if n.Newcomer {
		return 1
	}
	return 0
}

func (n Node) place() rackName { return rackName{n.DataCenter, n.Rack} }

// take takes the next node of a rack.
func (c *chooser) take(r *rack) id.Node {
	next, free := c.next(r), r.nodes[r.chosen:]
	copy(free[1:], free[:slices.Index(free, next)]) // the others stay in order
	free[0] = next
	n := &c.nodes[next]
	c.lacking -= 1 - n.newness()
	r.chosen++
	r.dc.chosen++
	return n.ID
}

// putBack begins anew.
func (c *chooser) putBack() {
	for _, r := range c.racks {
		r.chosen, r.dc.chosen = 0, 0
		slices.Sort(r.nodes)
	}
}

func anywhere(*dataCenter) bool { return true }

// first returns where the first node comes from: the preferred data center, if
// it has one.
func (c *chooser) first(opt Options) *rack {
	if want := DataCenterKey(opt.PreferredDataCenter); want != "" {
		if r := c.best(func(dc *dataCenter) bool { return dc.name == want }); r != nil {
			return r
		}
	}
	return c.best(anywhere)
}

// favor lets the preferred data center win ties if the voters use it and exactly one other.
func (c *chooser) favor(used []*dataCenter, opt Options) {
	for _, dc := range c.dcs {
		dc.yields = 0
	}
	if i := slices.Index(used, c.dataCenter(opt.PreferredDataCenter)); opt.PreferredDataCenter != "" && i >= 0 && len(used) == 2 {
		used[1-i].yields = 1
	}
}

// voters takes the voters, in rank order.
func (c *chooser) voters(opt Options) []id.Node {
	want := VoterTarget(math.MaxInt, opt.Voters)
	c.lacking = majority.Of(want)
	allowed, used := anywhere, c.dcs
	if dcs := c.confine(want, opt); dcs != nil {
		used = dcs
		allowed = func(dc *dataCenter) bool { return slices.Contains(dcs, dc) }
	}
	c.favor(used, opt)
	var voters []id.Node
	if dc := c.dataCenter(opt.PreferredDataCenter); opt.PreferredDataCenter != "" && dc != nil {
		voters = append(voters, c.take(c.first(opt)))
	}
	for len(voters) < want {
		r := c.best(allowed)
		if r == nil {
			if r = c.best(anywhere); r == nil {
				break
			}
			allowed = anywhere
		}
		voters = append(voters, c.take(r))
	}
	c.lacking = 0
	return voters
}

// confine returns the data centers that the voters should be in, if there are
// fewer than voters and fewer than there could be; nil if there is no limit. It
// takes them by their best draws, those first that have enough nodes, best established ones, and the
// leader's before all.
func (c *chooser) confine(voters int, opt Options) []*dataCenter {
	if opt.DataCenters <= 0 || opt.DataCenters >= voters || opt.DataCenters >= len(c.dcs) {
		return nil
	}
	share := (voters + opt.DataCenters - 1) / opt.DataCenters
	class := func(dc *dataCenter) int {
		switch {
		case dc.name == DataCenterKey(opt.PreferredDataCenter):
			return 0
		case dc.nodes >= share && dc.established >= majority.Of(share):
			return 1
		case dc.nodes >= share:
			return 2
		}
		return 3
	}
	dcs := slices.Clone(c.dcs)
	slices.SortStableFunc(dcs, func(a, b *dataCenter) int { return cmp.Compare(class(a), class(b)) })
	return dcs[:opt.DataCenters]
}

// learners takes the learners of every data center, spread over racks together
// with its voters.
func (c *chooser) learners(perDC int) []id.Node {
	if perDC <= 0 {
		return nil
	}
	dcs := slices.Clone(c.dcs)
	slices.SortFunc(dcs, func(a, b *dataCenter) int { return cmp.Compare(a.name, b.name) })
	var learners []id.Node
	for _, dc := range dcs {
		for range perDC {
			r := c.best(func(o *dataCenter) bool { return o == dc })
			if r == nil {
				break
			}
			learners = append(learners, c.take(r))
		}
	}
	return learners
}

// VoterTarget returns how many voters a group should have when live nodes could
// hold one and wished are wanted (0 or less: DefaultVoters): the largest odd
// number that is neither above live nor above wished, and 1 at least. An even
// number is never right: it needs one more for its quorum and survives no more
// failures. That the number never falls because nodes died is the caller's
// business.
func VoterTarget(live, wished int) int {
	if wished <= 0 {
		wished = DefaultVoters
	}
	n := min(live, wished)
	if n < 1 {
		return 1
	}
	return n - 1 + n%2
}
