package transport

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// connectAll opens a node's connections for urgent messages, ordinary messages and calls to another, and uses them.
func (m *mesh) connectAll(from, to byte) {
	for _, urgent := range []bool{true, false} {
		_ = m.nodes[from].Send(nodeID(to), Message{Group: groupID(1), Payload: []byte("beat"), Urgent: urgent}) // it fails during a cut
	}
	go func() { _ = m.nodes[from].Probe(m.Context(), nodeID(to)) }()
}

// tunnels returns how many connections a node relays.
func (m *mesh) tunnels(relay byte) int {
	q := m.nodes[relay].tunnels
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.taken
}

// mostTunnels returns the most connections that a relay has at a time within d.
func (m *mesh) mostTunnels(relay byte, d time.Duration) (most int) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(meshOneWay) {
		most = max(most, m.tunnels(relay))
	}
	return most
}

// cutUntilRelayed cuts the link between nodes 1 and 2 while all connections are in use, and returns when node 1 has a relay.
func (m *mesh) cutUntilRelayed() {
	m.Helper()
	m.connectAll(1, 2)
	time.Sleep(3 * time.Second)
	for len(m.handlers[2].messages) > 0 {
		<-m.handlers[2].messages
	}
	m.mem.Partition("host1", "host2")
	m.connectAll(1, 2)
	for end := time.Now().Add(5 * time.Second); len(m.nodes[1].Relayed()) == 0 && time.Now().Before(end); {
		time.Sleep(meshOneWay)
	}
	m.wantRoute(3)
}

func TestSearchKeepsTheWinningConnections(t *testing.T) {
	inMesh(t, 4, nil, func(m *mesh) {
		m.mem.SetLatency("host4", "host2", meshOneWay+10*time.Millisecond) // node 4 loses, but answers in time
		m.cutUntilRelayed()
		time.Sleep(4 * meshOneWay)
		if urgent, ordinary := m.delivery(true), m.delivery(false); max(urgent, ordinary) > 2*meshOneWay {
			m.Errorf("through the relay, the first urgent message took %v, and the first ordinary one %v", urgent, ordinary)
		}
		if err := m.call(5 * meshOneWay); err != nil {
			m.Errorf("the first call through the relay: %v", err)
		}
		if winner, loser := m.tunnels(3), m.tunnels(4); winner != 3 || loser != 0 {
			m.Errorf("the winner has %d tunnels, and the loser %d", winner, loser)
		}
	})
}

func TestSearchOpensExtraTunnelsAtTheFirstRelayOnly(t *testing.T) {
	inMesh(t, 4, nil, func(m *mesh) {
		m.connectAll(1, 2)
		time.Sleep(3 * time.Second)
		m.mem.SetPower("host2", false)
		m.connectAll(1, 2)
		time.Sleep(2 * time.Second)
		if first, second := m.tunnels(3), m.tunnels(4); first != 3 || second != 1 {
			m.Errorf("the first relay has %d tunnels, and the second %d", first, second)
		}
	})
}

func TestUnusedBlankConnectionsAreClosed(t *testing.T) {
	inMesh(t, 3, nil, func(m *mesh) {
		m.cutUntilRelayed()
		time.Sleep(3 * time.Second)
		if n := m.tunnels(3); n != 0 {
			m.Errorf("%d tunnels stay", n)
		}
	})
}

// The link returns after the search has reached the peer through the relay, and before the route would change.
func TestSearchInVainBreaksNothing(t *testing.T) {
	inMesh(t, 3, func(_ byte, c *Config) {
		c.Handler.(*recorder).onCall = func(context.Context, id.Node, uint16, []byte) ([]byte, error) {
			time.Sleep(3 * time.Second)
			return nil, nil
		}
	}, func(m *mesh) {
		m.mem.SetLatency("host1", "host2", time.Millisecond)
		m.connectAll(1, 2)
		time.Sleep(3 * time.Second)
		m.mem.Partition("host1", "host2")
		m.connectAll(1, 2)
		called := make(chan error, 1)
		go func() { called <- m.call(10 * time.Second) }()
		if most := m.mostTunnels(3, 1150*time.Millisecond); most != 3 {
			m.Errorf("the search has opened %d tunnels", most)
		}
		m.mem.Heal("host1", "host2")
		if err := await(m, called, "the call"); err != nil {
			m.Error(err)
		}
		m.wantRoute(0)
		m.expectNoPeerDown()
		if n := m.tunnels(3); n != 0 {
			m.Errorf("%d tunnels stay", n)
		}
	})
}

// A node that is down refuses connections, and is searched for again and again until gossip notices.
func TestSearchForAnUnconnectedPeerDialsARelayOnce(t *testing.T) {
	var dials atomic.Int64
	inMesh(t, 3, func(_ byte, c *Config) {
		c.Network = redirected{c.Network, func(address string) string {
			if strings.HasPrefix(address, "host3:") {
				dials.Add(1)
			}
			return address
		}}
	}, func(m *mesh) {
		closeTransport(m, m.nodes[2])
		m.connectAll(1, 2)
		time.Sleep(time.Second)
		if n := dials.Load(); n != 1 {
			m.Errorf("%d dials to the relay", n)
		}
	})
}

func TestSearchesOfANodeShareItsExtraTunnels(t *testing.T) {
	long.Medium(t)
	searchAtOnce(t, 1, maxExtraTunnels+1)
}

func TestThirtyNodesSearchAtOnce(t *testing.T) {
	long.Only(t)
	searchAtOnce(t, 30, maxExtraTunnels+1)
}

// searchAtOnce has each of some nodes lose the same peers. Node 1 is the only relay, and cannot reach them either, so
// that all searches overlap.
func searchAtOnce(t *testing.T, searchers, peers byte) {
	const relay = 1
	inMesh(t, 1+searchers+peers, func(_ byte, c *Config) {
		c.Logger, c.Relays = nil, func(id.Node) []id.Node { return []id.Node{nodeID(relay)} }
	}, func(m *mesh) {
		useLinks := func() {
			for from := range searchers {
				for to := range peers {
					m.connectAll(2+from, 2+searchers+to)
				}
				time.Sleep(10 * time.Millisecond) // or the relay's listen backlog would limit the tunnels
			}
		}
		power := func(on bool) {
			for to := range peers {
				m.mem.SetPower(hostOf(nodeID(2+searchers+to)), on)
			}
		}
		useLinks()
		time.Sleep(3 * time.Second)
		power(false)
		useLinks()
		want := int(searchers) * (int(peers) + maxExtraTunnels)
		if most := m.mostTunnels(relay, 2*time.Second); most != want {
			m.Errorf("the relay had %d tunnels, want %d", most, want)
		}
		power(true)
		time.Sleep(2 * time.Second)
		if granted, _ := m.nodes[2].reserveTunnels(nodeID(relay), 100); granted != maxExtraTunnels || m.tunnels(relay) > 0 {
			m.Errorf("after the searches, %d extra tunnels are granted, and %d are open", granted, m.tunnels(relay))
		}
	})
}
