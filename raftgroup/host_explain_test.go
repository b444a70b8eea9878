package raftgroup

import (
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

type heardNodes struct {
	fixture.Alone
	nodes []id.Node
}

func hearing(nodes ...id.Node) heardNodes { return heardNodes{nodes: nodes} }

func (h heardNodes) Hears(node id.Node) bool { return slices.Contains(h.nodes, node) }

func TestLeaderlessGroupCountsOnlyVotersThatAreHeard(t *testing.T) {
	t.Parallel()
	a, b, c, learner := id.Node{1}, id.Node{2}, id.Node{3}, id.Node{4}
	all := []api.Node{{ID: a}, {ID: b}, {ID: c}, {ID: learner}}
	for want, e := range map[string]explainer{
		"although 3 of 3 voters are up":                                               {self: a, links: hearing(b, c)},
		"although 2 of 3 voters are up":                                               {self: a, links: hearing(c)},
		"hears from 1 of 3 voters, and needs 2: it may be cut off from " + b.String(): {self: a, links: hearing()},
		"hears from 0 of 3 voters":                                                    {self: learner, links: hearing()},
		"no leader: 1 of 3 voters are up":                                             {self: a, links: hearing(), seen: map[id.Node]bool{a: true}},
	} {
		e.nodes = func() []api.Node { return all }
		if got := e.leaderless(&api.GroupStatus{Voters: map[id.Replica]id.Node{1: a, 2: b, 3: c}}); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
