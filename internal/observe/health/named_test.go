package health

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

func TestOlderPeerBesideNamedNodes(t *testing.T) {
	older := gossip.Node{ID: id.Node{2}, Address: "10.0.0.2:12983", Alive: true, Upgrade: strings.Repeat("\x00", 11)}
	current := gossip.Node{ID: id.Node{3}, Address: "10.0.0.3:12983", Alive: true, Upgrade: older.Upgrade + "\x01"}
	for address, want := range map[string]condition.Kind{"a.test:443": condition.SuspectConfig, "10.0.0.1:443": condition.UDPBlocked} {
		self := gossip.Node{ID: id.Node{1}, Address: address, Alive: true}
		f := Facts{Self: self.ID, Nodes: []gossip.Node{self, older, current}, Peers: []gossip.Node{older, current}, UDPFaults: []gossip.UDPFault{{Node: older.ID}}}
		if found := f.linkConditions(); len(found) != 1 || found[0].Kind != want || found[0].Peer != older.ID.String() {
			t.Errorf("this node at %s: %v", address, found)
		}
	}
}
