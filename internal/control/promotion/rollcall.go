package promotion

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/sys/boolean"
)

// rollCall is what the probes of a site's nodes have found together.
type rollCall struct {
	nodes      []gossip.Node // that are surveyed
	answering  []gossip.Node // in other data centers
	unusable   []unusable    // in other data centers, each once; they count as down if the operator waives the objection
	down       []id.Node
	silent     []string // the voting nodes here that do not answer, with the cause
	otherSites []string // that a voting node here counts
}

// callRoll combines the answers of the nodes here, which have probed those there.
func callRoll(here, there []gossip.Node, answers []answer, isRecorded func(id.Node) bool) (r rollCall) {
	var reached, neighbors []id.Node
	worst := make(map[id.Node]unusable)
	for i, a := range answers {
		reached = append(reached, a.Reached...)
		neighbors = append(neighbors, a.Neighbors...)
		for _, u := range a.Unusable {
			if _, seen := worst[u.Node]; !seen || !u.InDoubt {
				worst[u.Node] = u
			}
		}
		if !here[i].NonVoting {
			r.otherSites = append(r.otherSites, a.OtherSites...)
		}
	}
	slices.Sort(r.otherSites)
	r.otherSites = slices.Compact(r.otherSites)
	for i, a := range answers {
		switch o := here[i]; {
		case a.err == nil:
			r.nodes = append(r.nodes, o)
		case slices.Contains(neighbors, o.ID): // a voting node, unless all that answer have written it off
			r.down, r.silent = append(r.down, o.ID), append(r.silent, fmt.Sprintf("node %s (%v)", o.ID, a.err))
		case o.Alive && !o.NonVoting: // it is outdated, and gossip has yet to notice that it has stopped
			r.down = append(r.down, o.ID)
		}
	}
	slices.SortFunc(neighbors, id.Node.Compare)
	for _, node := range slices.Compact(neighbors) {
		if !isRecorded(node) { // only another node's roster has it
			r.down = append(r.down, node)
			r.silent = append(r.silent, fmt.Sprintf("node %s (it is down or cut off)", node))
		}
	}
	for _, o := range there {
		if slices.Contains(reached, o.ID) {
			r.answering = append(r.answering, o)
			continue
		}
		r.down = append(r.down, o.ID)
		if u, found := worst[o.ID]; found {
			r.unusable = append(r.unusable, u)
		}
	}
	// Of equal copies, a node that may keep the vote comes first.
	slices.SortStableFunc(r.nodes, func(a, b gossip.Node) int { return boolean.Compare(a.NonVoting || a.Drained, b.NonVoting || b.Drained) })
	return r
}

// ignoreClients drops the NonVoting nodes there, because clients elsewhere are no site. Those in the primary site
// stay, since they show that it is not lost.
func (r *rollCall) ignoreClients(there []gossip.Node, primary string) {
	for _, o := range there {
		if o.NonVoting && !placement.SameDataCenter(o.DataCenter, primary) {
			r.answering = slices.DeleteFunc(r.answering, func(a gossip.Node) bool { return a.ID == o.ID })
			r.unusable = slices.DeleteFunc(r.unusable, func(u unusable) bool { return u.Node == o.ID })
		}
	}
}
