package copycat

import (
	"errors"
	"net/netip"
	"runtime"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// Each node binds another address than it advertises, so peers reach it only through the forwarded ports.
func TestAdvertisedPortsThroughForwarding(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs several loopback addresses")
	}
	proxy := netproxy.New(netproxy.Config{Owner: func(_, _ netip.AddrPort) (netproxy.Node, error) { return 0, netproxy.ErrOrphan }})
	t.Cleanup(func() {
		if err := proxy.Close(); err != nil {
			t.Error(err)
		}
	})
	at := func(host string, port int) netip.AddrPort {
		return netip.AddrPortFrom(netip.MustParseAddr(host), uint16(port))
	}
	var nodes []CopyCat
	var peers []string
	for i := range netproxy.Node(3) {
		cfg := testConfig(t, "", peers...)
		cfg.Hostname, cfg.BindAddress = nodetest.OwnHost(), nodetest.OwnHost()
		cfg.CopyCatPort, cfg.GossipPort = 14001, 14002 // on an address of its own
		data, dataErr := proxy.AddTCP(i, at(cfg.Hostname, 0), at(cfg.BindAddress, cfg.CopyCatPort))
		gossip, gossipErr := proxy.AddTCP(i, at(cfg.Hostname, 14010+int(i)), at(cfg.BindAddress, cfg.GossipPort))
		_, udpErr := proxy.AddUDP(i, gossip, at(cfg.BindAddress, cfg.GossipPort))
		if err := errors.Join(dataErr, gossipErr, udpErr); err != nil {
			t.Fatal(err)
		}
		cfg.AdvertiseCopyCatPort, cfg.AdvertiseGossipPort = int(data.Port()), int(gossip.Port())
		start(t, cfg).Shutdown() // at its restart, the node must not take itself behind the forwarding for a copy
		nodes, peers = append(nodes, start(t, cfg)), append(peers, gossip.String())
		if s := nodes[i].Status(); s.CopyCatAddress != data.String() || s.GossipAddress != gossip.String() {
			t.Errorf("Status has %s and %s, want %s and %s", s.CopyCatAddress, s.GossipAddress, data, gossip)
		}
		waitStatus(t, nodes[0], "the advertised addresses", func(s Status) bool {
			return slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool {
				return n.Alive && n.CopyCatAddress == data.String() && n.GossipAddress == gossip.String()
			})
		})
	}
	for i, cc := range nodes {
		l := newList(t, cc, sampleID)
		l.Propose <- []byte("x")
		l.WaitFor(i + 1)
	}
	waitStatus(t, nodes[0], "forwarded datagrams", func(Status) bool { return proxy.Stats().Datagrams > 0 })
}
