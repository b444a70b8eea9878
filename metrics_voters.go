package copycat

import (
	"strconv"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// voterMetrics counts each group at its leader, so that a sum over the nodes counts it once.
func voterMetrics(groups []raftgroup.GroupStatus, nodes []gossip.Node) []metric {
	alive := make(map[id.Node]bool, len(nodes))
	for _, node := range nodes {
		alive[node.ID] = node.Alive
	}
	var voting, degraded float64
	bySize := make(map[string]float64)
	for i := range groups {
		g := &groups[i]
		if voting += one(g.Voter); !g.IsLeader || g.Deleted {
			continue
		}
		bySize[strconv.Itoa(len(g.Voters))]++
		for replica, node := range g.Voters {
			if _, missing := g.Missing[replica]; missing || !alive[node] {
				degraded++
				break
			}
		}
	}
	return []metric{
		{name: "replicas_voting", help: "Replicas on this node that are voters.", value: voting},
		{name: "groups", help: "Groups that this node leads, by their number of voters.", labels: []string{"voters"}, series: seriesOf(bySize)},
		{name: "groups_missing_voters", help: "Groups that this node leads and that have a voter down.", value: degraded},
		{name: "structure_voters", help: "Voters of a structure with a subscription here.", structures: func(g *raftgroup.GroupStatus) float64 { return float64(len(g.Voters)) }},
	}
}
