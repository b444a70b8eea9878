package gossip

import (
	"maps"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
)

// charter is the proposal for a new cluster: its ID, and the first voters of its catalog.
type charter struct {
	cluster id.Cluster
	voters  [3]id.Node // in ascending order; only the first is set if fewer than three nodes are expected
}

// charterPrefix tells a stored charter from a stored promise to one founder.
const charterPrefix = "charter "

func (c charter) members() []id.Node { return slices.DeleteFunc(c.voters[:], id.Node.IsZero) }

func (c charter) String() string {
	if c.cluster.IsZero() {
		return ""
	}
	text := charterPrefix + c.cluster.String()
	for _, node := range c.members() {
		text += " " + node.String()
	}
	return text
}

// parseCharter returns the zero charter for a text that is none.
func parseCharter(text string) (c charter) {
	text, ok := strings.CutPrefix(text, charterPrefix)
	fields := strings.Fields(text)
	if !ok || len(fields) != 2 && len(fields) != 1+len(c.voters) {
		return charter{}
	}
	cluster, err := id.ParseCluster(fields[0])
	for i := 1; i < len(fields) && err == nil; i++ {
		c.voters[i-1], err = id.ParseNode(fields[i])
	}
	if err != nil {
		return charter{}
	}
	c.cluster = cluster
	return c
}

// Charter returns the cluster that this node has agreed to found, and the first voters of its catalog. They are
// zero if it has agreed to none.
func (g *Gossip) Charter() (id.Cluster, []id.Node) {
	c := g.promise().charter
	return c.cluster, c.members()
}

// founder returns the first of the charter's voters that is present. It returns zero unless a majority of them is,
// because the catalog could never elect a leader.
func (c charter) founder(present map[id.Node]string) id.Node {
	here := slices.DeleteFunc(c.members(), func(n id.Node) bool { _, ok := present[n]; return !ok })
	if 2*len(here) <= len(c.members()) {
		return id.Node{}
	}
	return here[0]
}

// sign moves the voters towards one charter, and has its founder found the cluster when all of them hold it.
//
// A founder that has vanished may have founded its cluster just before. All the other voters hold its charter then,
// so they finish that one instead of proposing another. If the founder returns, it is a member of their cluster.
func (b *ballot) sign(voters map[id.Node]string) (next promise, waiting string, _ error) {
	nodes := slices.SortedFunc(maps.Keys(voters), id.Node.Compare)
	var best charter
	holders := make(map[charter]int)
	for _, node := range nodes {
		c := b.stanceOf(node, voters).charter
		if c.founder(voters).IsZero() {
			continue
		}
		holders[c]++
		if holders[c] > holders[best] {
			best = c
		}
	}
	if best.cluster.IsZero() {
		if nodes[0] != b.self {
			return b.promise, voters[nodes[0]] + " to found it", nil
		}
		best = charter{cluster: b.fresh, voters: [3]id.Node{b.self}}
		if len(nodes) >= len(best.voters) {
			copy(best.voters[:], nodes)
		}
	}
	if founder := best.founder(voters); founder != b.self {
		return promise{charter: best}, voters[founder] + " to found it", nil
	}
	return promise{charter: best}, b.pending(voters, " to agree", func(s stance) bool { return s.charter != best }), nil
}
