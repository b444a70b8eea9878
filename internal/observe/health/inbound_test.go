package health

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestUndialedNeedsAPeerThatKeepsAnswering(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		peer := id.Node{1}
		answers := func(context.Context, id.Node) error { return nil }
		silent := func(context.Context, id.Node) error { return errors.New("timeout") }
		m := NewMonitor(nil, answers, slog.New(slog.DiscardHandler))
		expect := func(what string, seconds int, hasInbound bool, ping func(context.Context, id.Node) error, want id.Node) {
			t.Helper()
			for range seconds {
				time.Sleep(time.Second)
				m.CheckInbound(t.Context(), hasInbound, ping)
			}
			if got := m.complete(&Facts{}).UndialedBy; got != want {
				t.Errorf("%s: got %v, want %v", what, got, want)
			}
		}
		expect("without peers", 20, false, answers, id.Node{})
		m.Probe(t.Context(), []gossip.Node{{ID: peer}})
		expect("before the peer's probe is due", 5, false, answers, id.Node{})
		expect("later", 5, false, answers, peer)
		expect("with an inbound connection", 1, true, answers, id.Node{})
		expect("between two inbound connections", 2, false, answers, id.Node{})
		expect("in a partition", 20, false, silent, id.Node{})
	})
}

func TestAdviceOfAnUnreachableNode(t *testing.T) {
	t.Parallel()
	self, peer := gossip.Node{ID: id.Node{1}, Alive: true, Transport: "192.0.2.1:11983", Address: "192.0.2.1:12983"}, id.Node{2}
	nodes, leaving := []gossip.Node{self}, []gossip.Node{{ID: self.ID, Left: true}}
	dialingOut := []gossip.Node{{ID: self.ID, Alive: true, NonVoting: true, DialsOut: true}}
	for name, c := range map[string]struct {
		facts         Facts
		want, refused string
	}{
		"a lost catalog":        {Facts{NoCatalog: true}, "restore a backup", "Hostname"},
		"missing lists":         {Facts{Nodes: nodes, NoCatalog: true, Unlisted: 1}, self.Address, "restore a backup"},
		"no catalog":            {Facts{Nodes: nodes, NoCatalog: true, UndialedBy: peer}, "critical address_unreachable", "no live node"},
		"no quorum":             {Facts{Nodes: nodes, Groups: []*api.GroupStatus{{QuorumLost: true}}, UndialedBy: peer}, self.Transport, "recover"},
		"no consequence":        {Facts{Nodes: nodes, UndialedBy: peer}, "warning address_unreachable", "critical"},
		"a node that left":      {Facts{Nodes: leaving, NoCatalog: true, UndialedBy: peer}, "no_catalog", condition.AddressUnreachable},
		"a closed listener":     {Facts{Nodes: nodes, ListenerFault: errors.New("mux closed"), UndialedBy: peer}, "mux closed", "Hostname"},
		"a wrong Hostname":      {Facts{Nodes: dialingOut, UnreachableHostname: errors.New("no route")}, "warning address_unreachable", "critical"},
		"a node that dials out": {Facts{Nodes: dialingOut, NoCatalog: true, UndialedBy: peer}, "no_catalog", condition.AddressUnreachable},
		"an older voting node":  {Facts{Nodes: dialingOut, Peers: []gossip.Node{{ID: peer, Alive: true}}}, DialOutRemedy, "forward those ports"},
		"a balancer of TCP":     {Facts{UDPFaults: []gossip.UDPFault{{Node: peer}}}, "SinglePort", "critical"},
		"one address twice": {Facts{
			NoCatalog: true, GossipConflicts: []gossip.Conflict{{Kind: gossip.SameAddress, Err: errors.New("the same")}},
		}, "warning wrong_node", "restore a backup"},
		"a peer that is too old": {Facts{
			Peers: []gossip.Node{{ID: peer, Alive: true}}, Probes: map[id.Node]ProbeResult{peer: {Err: transport.ErrOlderVersion}},
			Groups: []*api.GroupStatus{{QuorumLost: true, Voters: map[id.Replica]id.Node{1: peer}}},
		}, transport.OlderVersionRemedy, "firewall"},
		"a silent voter": {Facts{
			Expected: []gossip.Node{{ID: peer, Transport: "10.244.0.12:11983"}},
			Groups:   []*api.GroupStatus{{Voters: map[id.Replica]id.Node{1: peer}}},
		}, "advertised address 10.244.0.12:11983", condition.AddressUnreachable},
	} {
		c.facts.Self = self.ID
		var words []string
		for _, one := range Wire(c.facts.Conditions()) {
			words = append(words, string(one.Severity), string(one.Kind), one.Cause, one.Remedy)
		}
		if got := strings.Join(words, " "); !strings.Contains(got, c.want) || strings.Contains(got, c.refused) {
			t.Errorf("%s: got %q, want %q and not %q", name, got, c.want, c.refused)
		}
	}
}

// Each peer probes one node in a round, so an idle node may go undialed until their turns come again.
func TestUndialedWaitsForThePeersRoutineProbes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		answers := func(context.Context, id.Node) error { return nil }
		m := NewMonitor(nil, answers, slog.New(slog.DiscardHandler))
		peers := make([]gossip.Node, 30)
		for i := range peers {
			peers[i].ID = id.Node{byte(i + 1)}
		}
		isUndialedAfter := func(rounds int) bool {
			for range rounds {
				time.Sleep(time.Second)
				m.Probe(t.Context(), peers[:3]) // as a NonVoting node does
				m.CheckInbound(t.Context(), false, answers)
			}
			return !m.complete(&Facts{Peers: peers}).UndialedBy.IsZero()
		}
		if isUndialedAfter(len(peers) + 5) {
			t.Error("the node counts as undialed before every peer has had time to probe it")
		}
		if !isUndialedAfter(len(peers)) {
			t.Error("the node never counts as undialed")
		}
	})
}
