package removal

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/placement"
)

const (
	// lostAfter is how long a node is down before it is stored. Gossip keeps it for a minute or more.
	lostAfter = 30 * time.Second
	// maxLost bounds the lost nodes that node.json lists.
	maxLost = 256
)

// Nodes returns the nodes that gossip knows, and then the lost ones that it has forgotten.
func (s *Service) Nodes() []gossip.Node {
	return withLost(s.Peers.Gossip().Nodes(), s.Dir.Identity().Lost)
}

func withLost(nodes []gossip.Node, lost []datadir.Lost) []gossip.Node {
	for _, l := range lost {
		node, err := id.ParseNode(l.NodeID)
		if err == nil && !slices.ContainsFunc(nodes, func(o gossip.Node) bool { return o.ID == node }) {
			nodes = append(nodes, gossip.Node{ID: node, Name: l.Name, DataCenter: l.DataCenter, Rack: l.Rack, Transport: l.Address, Version: l.Version})
		}
	}
	return nodes
}

// TrackLost stores the voting nodes that are down, so that their names and data centers outlast gossip's
// memory and this process.
func (s *Service) TrackLost() {
	self := s.Dir.Identity()
	lost := stillLost(s.Peers.Gossip().Nodes(), self, time.Now(), s.isMember)
	if slices.Equal(lost, self.Lost) {
		return
	}
	if err := s.Dir.Change(func(i *datadir.Identity) { i.Lost = lost }); err != nil {
		s.Log.Debug("lost nodes not stored", "error", err) // the next call tries again, and a condition reports the disk
	}
}

// stillLost updates self.Lost. A node is no longer lost when it returns, is removed, or has been replaced:
// it is in no group here, and its data center has another live voting node.
func stillLost(known []gossip.Node, self datadir.Identity, now time.Time, isMember func(id.Node) bool) (lost []datadir.Lost) {
	for i, o := range withLost(known, self.Lost) {
		if o.Alive || o.Left || o.NonVoting || slices.Contains(self.Removed, o.ID.String()) {
			continue
		}
		if now.Sub(o.Since) < lostAfter && self.LostNode(o.ID).NodeID == "" {
			continue
		}
		neighbor := func(n gossip.Node) bool {
			return n.Alive && !n.NonVoting && placement.SameDataCenter(n.DataCenter, o.DataCenter)
		}
		if forgotten := i >= len(known); forgotten && slices.ContainsFunc(known, neighbor) && !isMember(o.ID) {
			continue
		}
		lost = append(lost, datadir.Lost{NodeID: o.ID.String(), Name: o.Name, DataCenter: o.DataCenter, Rack: o.Rack, Address: o.Transport, Version: o.Version})
	}
	return lost[:min(len(lost), maxLost)]
}

func (s *Service) isMember(node id.Node) bool {
	for g := range s.Host.Statuses() {
		if slices.Contains(slices.AppendSeq(slices.Collect(maps.Values(g.Voters)), maps.Values(g.Learners)), node) {
			return true
		}
	}
	return false
}
