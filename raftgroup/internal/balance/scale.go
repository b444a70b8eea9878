package balance

// threshold is the least difference between two nodes that justifies a move.
type threshold struct {
	ratio float64 // of their counts per capacity
	gap   float64 // in moves that would make them equal
}

// thresholdFor gives the hysteresis: balancing continues below the difference that starts it.
func thresholdFor(started bool) threshold {
	if started {
		return threshold{ratio: 1.08, gap: 1.5}
	}
	return threshold{ratio: 1.2, gap: 2}
}

// pair is two indexes into View.Nodes.
type pair struct{ from, to int }

// scale projects one count, leaders or voters, as a round adds moves.
type scale struct {
	nodes      []Node
	sources    []int
	count      []float64
	subscribed []float64 // the part of count that has subscribers; voters only
	least      threshold
	weight     float64 // moves that all nodes are expected to make for each of this node's
	outWeight  float64 // the part of those that has the same source
}

// leaderScale has only the deciding node as its source.
func (r *round) leaderScale() *scale {
	s := &scale{nodes: r.Nodes, sources: []int{r.self}, least: thresholdFor(r.Before.Leaders), outWeight: 1}
	s.weight = r.weight(func(n Node) bool { return n.DataCenter == r.Nodes[r.self].DataCenter })
	for _, n := range r.Nodes {
		s.count = append(s.count, float64(n.Leaders))
	}
	return s
}

// voterScale has every other node as a source, because the deciding node's own voters lead.
func (r *round) voterScale() *scale {
	weight := r.weight(func(Node) bool { return true })
	s := &scale{nodes: r.Nodes, least: thresholdFor(r.Before.Voters), weight: weight, outWeight: weight}
	for i, n := range r.Nodes {
		s.count, s.subscribed = append(s.count, float64(n.Voters)), append(s.subscribed, float64(n.Subscribed))
		if i != r.self && !n.Disabled {
			s.sources = append(s.sources, i)
		}
	}
	return s
}

// weight is the inverse of this node's share of the leaders on the competing nodes. It is capped so that
// a node with few leaders still acts.
func (r *round) weight(competes func(Node) bool) float64 {
	nodes, leaders := 0, 0
	for _, n := range r.Nodes {
		if competes(n) && !n.Disabled {
			nodes, leaders = nodes+1, leaders+n.Leaders
		}
	}
	return max(1, min(float64(nodes), float64(leaders)/float64(max(r.Nodes[r.self].Leaders, 1))))
}

func (s *scale) unevenPairs() (pairs []pair) {
	for _, from := range s.sources {
		for to := range s.nodes {
			n, p := &s.nodes[to], pair{from, to}
			if !n.Disabled && n.DataCenter == s.nodes[from].DataCenter && s.exceeds(s.count[from], p) {
				pairs = append(pairs, p)
			}
		}
	}
	return pairs
}

func (s *scale) capacity(node int) float64 { return float64(max(s.nodes[node].Capacity, 1)) }

// gap is how many moves would give two nodes the same count per capacity.
func (s *scale) gap(p pair) float64 { return s.gapWith(s.count[p.from], p) }

func (s *scale) gapWith(source float64, p pair) float64 {
	return source - (source+s.count[p.to])*s.capacity(p.from)/(s.capacity(p.from)+s.capacity(p.to))
}

// exceeds reports whether a count on the pair's source justifies a move.
func (s *scale) exceeds(source float64, p pair) bool {
	return s.gapWith(source, p) >= s.least.gap && source*s.capacity(p.to) > s.least.ratio*s.count[p.to]*s.capacity(p.from)
}

// shift accounts for a move, and for those that other nodes are expected to make with it.
func (s *scale) shift(p pair, subscribed bool) {
	s.count[p.from] -= s.outWeight
	s.count[p.to] += s.weight
	if subscribed && s.subscribed != nil {
		s.subscribed[p.from] -= s.outWeight
	}
}
