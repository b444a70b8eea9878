//go:build system

package scale

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// placementCase is a cluster and the callers of its only map. Sites are the letters from a on.
type placementCase struct {
	// nodes has a letter for each node, which is its site. All voting nodes vote in the map. A capital letter is a
	// NonVoting node.
	nodes string
	// trips has the round trips in milliseconds. The key is two sites in alphabetical order.
	trips   map[string]int
	creator int // this voter leads first
	callers []placementCaller
}

// placementCaller puts or gets once a period on average, however long the calls take.
type placementCaller struct {
	node   int
	writes bool
	period time.Duration
}

func (p placementCase) site(node int) string { return strings.ToLower(p.nodes[node : node+1]) }
func (p placementCase) votes(node int) bool  { return p.nodes[node] >= 'a' }

func (p placementCase) voters() (nodes []int) {
	for node := range p.nodes {
		if p.votes(node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// trip returns 0 within a site.
func (p placementCase) trip(a, b string) int { return p.trips[min(a, b)+max(a, b)] }

func (p placementCase) describe(c placementCaller) string {
	call := "get"
	if c.writes {
		call = "put"
	}
	return fmt.Sprintf("%s on node %d (%c) every %v", call, c.node, p.nodes[c.node], c.period)
}

// drawPlacement draws two to five sites, three or five voters, one to three writers and up to three readers.
func drawPlacement(seed uint64) placementCase {
	const ms = time.Millisecond
	r := virtual.Rand(seed, "placement")
	p := placementCase{
		nodes: virtual.Pick(r, "aab", "aaabb", "abc", "abc", "abc", "abcD", "abcDE", "aabbc", "aabbc", "aabcd", "aabcdE", "abcde"),
		trips: make(map[string]int),
	}
	sites := slices.Compact(strings.Split(strings.ToLower(p.nodes), ""))
	for i, a := range sites {
		for _, b := range sites[i+1:] {
			p.trips[a+b] = virtual.Pick(r, 10, 30, 60, 100, 200, 200)
		}
	}
	for _, via := range sites { // no detour is faster than the direct link
		for pair, direct := range p.trips {
			p.trips[pair] = min(direct, p.trip(pair[:1], via)+p.trip(via, pair[1:]))
		}
	}
	p.creator = virtual.Pick(r, p.voters()...)
	if r.IntN(3) == 0 {
		p.nodes += strings.ToUpper(p.site(virtual.Pick(r, p.voters()...))) // a pod beside a voter
	}
	for range virtual.Pick(r, 1, 1, 2, 3) {
		p.callers = append(p.callers, placementCaller{r.IntN(len(p.nodes)), true, virtual.Pick(r, 300*ms, 1000*ms, 3000*ms)})
	}
	for range r.IntN(4) {
		p.callers = append(p.callers, placementCaller{r.IntN(len(p.nodes)), false, virtual.Pick(r, 300*ms, 300*ms, 1000*ms, 3000*ms)})
	}
	return p
}

// placementRegressions are the cases that releases have got wrong.
var placementRegressions = map[string]placementCase{
	"a far poller gains nothing": {
		nodes: "abc", trips: map[string]int{"ab": 10, "ac": 200, "bc": 200}, creator: 2,
		callers: []placementCaller{{0, true, 4 * time.Second}, {2, false, 500 * time.Millisecond}},
	},
	"a far writer gains nothing": {
		nodes: "abc", trips: map[string]int{"ab": 10, "ac": 200, "bc": 200}, creator: 0,
		callers: []placementCaller{{2, true, 2 * time.Second}, {0, false, 300 * time.Millisecond}, {1, false, 300 * time.Millisecond}},
	},
	"only gets gain with five voters": {
		nodes: "aabbc", trips: map[string]int{"ab": 100, "ac": 100, "bc": 100}, creator: 0,
		callers: []placementCaller{{2, true, time.Second}, {2, false, 400 * time.Millisecond}},
	},
}
