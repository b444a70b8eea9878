package peers

import (
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// Scores says how much a structure prefers each node's data center. Its preferred data center has the highest score,
// or else the primary one if the pins allow that. The data centers of its list follow. Other nodes are left out.
func (p Preference) Scores(opt placement.Options, nodes []gossip.Node) map[id.Node]int {
	preferred := opt.PreferredDataCenter
	if preferred == "" && opt.Allows(p.Primary) {
		preferred = p.Primary
	}
	scores, placed := make(map[id.Node]int), make([]placement.Node, len(nodes))
	for i, n := range nodes {
		placed[i] = placement.Node{ID: n.ID, DataCenter: n.DataCenter}
		if preferred != "" && placement.SameDataCenter(n.DataCenter, preferred) {
			scores[n.ID] = len(opt.VoterDataCenters) + 1
		}
	}
	for node, score := range opt.Listed(placed) {
		scores[node] = max(scores[node], score)
	}
	return scores
}
