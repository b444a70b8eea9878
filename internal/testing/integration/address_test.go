//go:build system

package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// TestHostnameResolvesOnce: a name that is new is known to one name server and not yet to
// another. Once found it is not looked up again to start.
func TestHostnameResolvesOnce(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "dc")
	own := cfg.Hostname
	cfg.Hostname = "pod-0.invalid"
	n, err := startIn(t, cfg, node.Environment{FS: vfs.OS{}, Lookup: func(context.Context, string) ([]string, error) { return []string{own}, nil }})
	if err != nil {
		t.Fatal(err)
	}
	n.Shutdown()
}

// freePort finds a port that is free over TCP.
func freePort(t testing.TB, host string) int {
	t.Helper()
	l, err := onLowPort(host, func(a string) (net.Listener, error) { return listen(t, a) })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return nodetest.PortIn(t, l.Addr().String())
}

// mustBeFree binds an address over TCP and UDP.
func mustBeFree(t testing.TB, address string) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Errorf("port is not free: %v", err)
		return
	}
	defer func() { _ = l.Close() }()
	p, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Errorf("port is not free: %v", err)
		return
	}
	defer func() { _ = p.Close() }()
}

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
	var nodes []copycat.CopyCat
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
		waitStatus(t, nodes[0], "the advertised addresses", func(s copycat.Status) bool {
			return slices.ContainsFunc(s.Nodes, func(n copycat.NodeStatus) bool {
				return n.Alive && n.CopyCatAddress == data.String() && n.GossipAddress == gossip.String()
			})
		})
	}
	for i, cc := range nodes {
		l := newList(t, cc, sampleID)
		l.Propose <- []byte("x")
		l.WaitFor(i + 1)
	}
	waitStatus(t, nodes[0], "forwarded datagrams", func(copycat.Status) bool { return proxy.Stats().Datagrams > 0 })
}

// TestLastSeenHasNoName: it is where a node is dialed while no name server answers.
func TestLastSeenHasNoName(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "here")
	cfg.Hostname = "localhost"
	n := nodeOf(t, start(t, cfg))
	named, _ := n.Peers().Resolve(n.Self().Node)
	seen, ok := n.Peers().LastSeen(n.Self().Node)
	at, err := netip.ParseAddrPort(seen)
	if !ok || err != nil || !at.Addr().IsLoopback() || named != fmt.Sprint("localhost:", at.Port()) {
		t.Errorf("%q was seen at %q: %v", named, seen, err)
	}
	if seen, ok := n.Peers().LastSeen(id.Node{1}); ok {
		t.Errorf("a stranger was seen at %q", seen)
	}
}

// TestFar: frames are compressed to nodes of other data centers, and to no other.
func TestFar(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		a := start(t, testConfig(t, "east"))
		b := start(t, testConfig(t, "east", a.Status().GossipAddress))
		c := start(t, testConfig(t, "west", a.Status().GossipAddress))
		waitStatus(t, a, "all nodes", func(s copycat.Status) bool { return len(s.Nodes) == 3 })
		n := nodeOf(t, a)
		for _, x := range []struct {
			node copycat.CopyCat
			far  bool
		}{{b, false}, {c, true}} {
			other, err := id.ParseNode(x.node.Status().NodeID)
			if err != nil {
				t.Fatal(err)
			}
			if got := n.Peers().Far(other); got != x.far {
				t.Errorf("node in %s: far %v", x.node.Status().DataCenter, got)
			}
		}
		if n.Peers().Far(id.Node{1}) {
			t.Error("a node that nobody knows is far")
		}
	})
}

// onLowPort listens on a free port below those of outgoing connections: of
// those, one that is given back may be somebody's connection a moment later.
func onLowPort[T any](host string, listen func(address string) (T, error)) (l T, err error) {
	for range 64 {
		if l, err = listen(fmt.Sprintf("%s:%d", host, 15000+rand.IntN(32768-15000))); err == nil {
			break
		}
	}
	return l, err
}
