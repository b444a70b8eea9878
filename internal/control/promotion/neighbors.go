package promotion

import (
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

// storeNeighbors keeps the voting nodes of this site in node.json. Gossip starts empty, so a site that restarts
// would otherwise not miss a node that stays down, and that node may have the best copy. The list does not change
// while the other site is down.
func (s *Service) storeNeighbors() {
	if s.Sites.Pair().Nodes == nil {
		return
	}
	known := s.Nodes()
	here, there := s.split(known)
	if !slices.ContainsFunc(there, func(o gossip.Node) bool { return o.Alive && !o.NonVoting }) {
		return
	}
	var neighbors []string
	for _, o := range here {
		if !o.NonVoting {
			neighbors = append(neighbors, o.ID.String())
		}
	}
	for _, node := range s.unseen(s.neighbors(), known) {
		if s.isMember(node) {
			neighbors = append(neighbors, node.String())
		}
	}
	slices.Sort(neighbors)
	if slices.Equal(neighbors, s.Dir.Identity().Neighbors) {
		return
	}
	if err := s.Dir.Change(func(i *datadir.Identity) { i.Neighbors = neighbors }); err != nil {
		s.Log.Debug("the site's nodes are not stored", "error", err) // the next call tries again, and a condition reports the disk
	}
}

// neighbors returns the stored nodes of this site.
func (s *Service) neighbors() (nodes []id.Node) {
	for _, text := range s.Dir.Identity().Neighbors {
		if node, err := id.ParseNode(text); err == nil {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// unseen returns those of nodes that are neither known nor removed, each once. It modifies nodes.
func (s *Service) unseen(nodes []id.Node, known []gossip.Node) []id.Node {
	removed := s.Dir.Identity().Removed
	slices.SortFunc(nodes, id.Node.Compare)
	return slices.DeleteFunc(slices.Compact(nodes), func(node id.Node) bool {
		return slices.Contains(removed, node.String()) || slices.ContainsFunc(known, func(o gossip.Node) bool { return o.ID == node })
	})
}

func (s *Service) isMember(node id.Node) bool {
	for g := range s.Host.Statuses() {
		if slices.Contains(slices.AppendSeq(slices.Collect(maps.Values(g.Voters)), maps.Values(g.Learners)), node) {
			return true
		}
	}
	return false
}
