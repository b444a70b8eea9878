package sites

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestAssess(t *testing.T) {
	t.Parallel()
	type options = api.Options
	for name, c := range map[string]struct {
		layout     string // the data center of each node; upper case: down for long
		drained    []byte
		voters     []byte
		options    options
		catalog    bool
		preference peers.Preference
		want       string // the data centers, and whether it is avoidable
	}{
		"spread":                    {layout: "aabbcc", voters: []byte{0, 2, 4}, want: "[] false"},
		"a site is down":            {layout: "aabbCC", voters: []byte{0, 2, 4}, want: "[a b] false"},
		"its voter is replaced":     {layout: "aabbCC", voters: []byte{0, 1, 2}, want: "[a] false"},
		"it has returned":           {layout: "aabbcC", voters: []byte{0, 1, 2}, want: "[a] true"},
		"a site is drained":         {layout: "aabbcc", drained: []byte{4, 5}, voters: []byte{0, 1, 2}, want: "[a] false"},
		"a drained voter stays":     {layout: "abb", drained: []byte{2}, voters: []byte{0, 1, 2}, preference: peers.Preference{Primary: "a"}, want: "[b] false"},
		"one site":                  {layout: "aaa", voters: []byte{0, 1, 2}, want: "[] false"},
		"two sites":                 {layout: "aabb", voters: []byte{0, 2, 3}, want: "[] false"},
		"majority in the preferred": {layout: "aabb", voters: []byte{0, 1, 2}, options: options{PreferredDataCenter: "A"}, want: "[] false"},
		"majority in the other":     {layout: "aabb", voters: []byte{0, 2, 3}, preference: peers.Preference{Primary: "a"}, want: "[b] true"},
		"a primary with one node":   {layout: "abb", voters: []byte{0, 1, 2}, preference: peers.Preference{Primary: "a"}, want: "[b] false"},
		"pinned":                    {layout: "aabbcc", voters: []byte{0, 1, 2}, options: options{PinnedDataCenters: []string{"a", "b"}}, want: "[] false"},
		"confined":                  {layout: "aaabbbccc", voters: []byte{0, 1, 2}, options: options{DataCenters: 1}, want: "[] false"},
		"one voter":                 {layout: "abc", voters: []byte{0}, options: options{Voters: 1}, want: "[] false"},
		"still growing":             {layout: "abc", voters: []byte{0}, want: "[a] true"},
		"two nodes":                 {layout: "ab", voters: []byte{0}, preference: peers.Preference{Primary: "b"}, want: "[] false"},
		"five voters were asked":    {layout: "aaabc", voters: []byte{0, 1, 2, 3, 4}, options: options{Voters: 5}, want: "[] false"},
		"the catalog needs no five": {layout: "aaabc", voters: []byte{0, 1, 2, 3, 4}, options: options{Voters: 5}, catalog: true, want: "[a] true"},
		"the catalog is favored":    {layout: "aabb", voters: []byte{0, 2, 3}, catalog: true, preference: peers.Preference{Favored: "a"}, want: "[b] true"},
	} {
		topology := Topology{Now: time.Unix(1e9, 0), Preference: c.preference}
		for i, site := range c.layout {
			n := gossip.Node{ID: id.Node{byte(i), 1}, DataCenter: string(unicode.ToLower(site)), Alive: unicode.IsLower(site)}
			n.Drained = slices.Contains(c.drained, byte(i))
			if topology.Nodes = append(topology.Nodes, n); n.Alive && peers.MayVote(n) {
				topology.Voters = append(topology.Voters, placement.Node{ID: n.ID, DataCenter: n.DataCenter})
			}
		}
		g := &api.GroupStatus{Group: id.Group{Structure: id.Structure{7}}, Options: c.options.WithDefaults(), Voters: map[id.Replica]id.Node{}}
		named := g.Group.Structure.String()
		if c.catalog {
			g.Group.Structure, named = catalog.ID, "the catalog"
		}
		for i, n := range c.voters {
			g.Voters[id.Replica(i+1)] = id.Node{n, 1}
		}
		risk := topology.Assess(slices.Values([]*api.GroupStatus{g}))
		if got := fmt.Sprint(slices.Sorted(maps.Keys(risk.Stops)), risk.Avoidable); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
		if len(risk.Stops) > 0 && !strings.HasSuffix(risk.String(), "would stop "+named) {
			t.Errorf("%s: it says %q", name, risk)
		}
	}
}
