package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// findOn starts node n on the wire, in no cluster yet and with these peers.
func findOn(t *testing.T, w *wire, n int, peers ...string) *Gossip {
	t.Helper()
	c := testConfig(n, peers...)
	c.Profile, c.Transport = WAN, w.end(n)
	g, err := Start(c)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func closeAll(t *testing.T, nodes ...*Gossip) {
	t.Helper()
	for _, g := range nodes {
		closeNow(t, g)
	}
	time.Sleep(time.Minute) // memberlist's last probes end by themselves, and time stops with the test
}

// An address may stand for several nodes, as that of a load balancer does. If it
// leads a node to itself first, the node tries again.
func TestPeerAddressThatLeadsToTheNodeItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		const balancer = "10.9.9.9:7946"
		first := findOn(t, w, 0)
		first.Found(testCluster(1))
		second := findOn(t, w, 1, balancer)
		w.forward(balancer, 1)
		time.AfterFunc(10*time.Second, func() { w.forward(balancer, 0) })
		began := time.Now()
		if cluster := join(t, second); cluster != testCluster(1) || time.Since(began) > 15*time.Second {
			t.Errorf("joined %s after %v", cluster, time.Since(began))
		}
		closeAll(t, first, second)
	})
}

// Of the nodes that one name stands for, those that are down do not keep the others
// from being found, whatever their order.
func TestNameOfSeveralNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		first := findOn(t, w, 0)
		first.Found(testCluster(1))
		addresses := make([]netip.Addr, 0, 4)
		for _, n := range []int{7, 8, 9, 0} { // only the last one runs
			addresses = append(addresses, netip.MustParseAddrPort(wireAddress(n)).Addr())
		}
		testNames.Store("several.test.", addresses)
		second := findOn(t, w, 1, "several.test.:7946")
		joined := make(chan error, 1)
		go func() {
			_, err := second.Join(t.Context())
			joined <- err
		}()
		time.Sleep(time.Second)
		if nodes := alive(second); len(nodes) != 2 {
			t.Fatalf("after a second it knows %v", nodes)
		}
		if err := <-joined; err != nil {
			t.Error(err)
		}
		closeAll(t, first, second)
	})
}

// A data center is down, and its nodes come first: in the list of peers, or among the addresses of a name.
func TestManySilentPeersComeFirst(t *testing.T) {
	t.Parallel()
	var list []string
	var addresses []netip.Addr
	for n := 80; n >= 0; n-- { // only the last one runs
		if n != 1 {
			list, addresses = append(list, wireAddress(n)), append(addresses, netip.MustParseAddrPort(wireAddress(n)).Addr())
		}
	}
	testNames.Store("many.test.", addresses[20:])
	for _, peers := range [][]string{list, {"many.test.:7946"}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWire()
			first := findOn(t, w, 0)
			first.Found(testCluster(1))
			second := findOn(t, w, 1, peers...)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			if _, err := second.Join(ctx); err != nil {
				t.Errorf("with %d peers: %.100v", len(peers), err)
			}
			closeAll(t, first, second)
		})
	}
}

// A peer that keeps silent takes the time to find another one, which has a cluster
// only after the first attempt: but not all of a JoinTimeout.
func TestSilentPeerAndOneThatIsLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		first := findOn(t, w, 0)
		second := findOn(t, w, 1, wireAddress(9), wireAddress(0))
		time.AfterFunc(time.Second, func() { first.Found(testCluster(1)) })
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if _, err := second.Join(ctx); err != nil {
			t.Error(err)
		}
		closeAll(t, first, second)
	})
}

// The name server is down, and the names of many nodes are remembered: that does not keep
// a node from finding the others by their addresses.
func TestNameServerIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		first := findOn(t, w, 0)
		first.Found(testCluster(1))
		c := testConfig(1)
		c.Profile, c.Cluster, c.Transport = WAN, testCluster(1), w.end(1)
		for n := range 60 {
			c.Remembered = append(c.Remembered, wireAddress(n), fmt.Sprintf("silent%d.test.:7946", n))
		}
		second, err := Start(c)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		second.Found(testCluster(1))
		for len(alive(second)) < 2 && time.Since(began) < 10*time.Minute {
			time.Sleep(100 * time.Millisecond)
		}
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("found after %v", took)
		}
		closeAll(t, first, second)
	})
}

// All nodes restart at once, at other addresses, and those that they were given as
// peers are gone for good: they find each other by their names.
func TestAllMoveAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		remembered := [3]recorder{}
		run := func(life uint64, addresses ...int) []*Gossip {
			var nodes []*Gossip
			for n, at := range addresses {
				name := fmt.Sprintf("moving%d.test.", n)
				testNames.Store(name, []netip.Addr{netip.MustParseAddrPort(wireAddress(at)).Addr()})
				c := testConfig(n, wireAddress(0))
				c.Profile, c.Incarnation, c.Cluster, c.Transport = LAN, life, testCluster(1), w.end(at)
				c.AdvertiseHost, c.Remembered, c.Remember = name, remembered[n].last, remembered[n].remember
				g, err := Start(c)
				if err != nil {
					t.Fatal(err)
				}
				g.Found(testCluster(1))
				nodes = append(nodes, g)
			}
			time.Sleep(time.Minute)
			for _, g := range nodes {
				if len(alive(g)) != len(addresses) {
					t.Errorf("life %d: %s knows %v", life, g.name, alive(g))
				}
			}
			return nodes
		}
		closeAll(t, run(1, 0, 1, 2)...)
		closeAll(t, run(2, 11, 12, 10)...)
	})
}

// A node that comes back at another address says itself that it has left the former
// one. The others would need a minute or more to believe it.
func TestRestartAtAnotherAddress(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, test := range []struct {
		profile     Profile
		down, limit time.Duration
		forwarded   bool // the old address leads to the new process, as behind a router
	}{
		{LAN, 0, 5 * time.Second, false}, {WAN, 0, 15 * time.Second, false}, {WAN, 20 * time.Second, 15 * time.Second, false},
		{LAN, 0, 5 * time.Second, true}, {WAN, 0, 15 * time.Second, true},
	} {
		t.Run(fmt.Sprint(test.profile, " after ", test.down, ", forwarded ", test.forwarded), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newTown(t, 5, test.profile)
				w.startAll()
				w.stop(3)
				time.Sleep(test.down)
				w.startAt(3, 33)
				if test.forwarded {
					w.wire.forward(wireAddress(3), 33)
				}
				took := w.until(test.limit, "all know the new address", func() bool {
					for _, g := range w.nodes {
						if n, _ := g.Node(testNode(3)); !n.Alive || n.Address != wireAddress(33) || n.Incarnation != 2 {
							return false
						}
					}
					return true
				})
				t.Log("took", took)
			})
		})
	}
}

// Two processes run on copies of one data directory: the second one says so, and does
// not push the first one out.
func TestCopiedDataDirectory(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, LAN)
		w.startAll()
		var out syncBuffer
		c := testConfig(1, wireAddress(0))
		c.Profile, c.Incarnation, c.Cluster, c.Transport = LAN, 2, testCluster(1), w.wire.end(31)
		c.Logger = slog.New(slog.NewTextHandler(&out, nil))
		second, err := Start(c)
		if err != nil {
			t.Fatal(err)
		}
		second.Found(testCluster(1))
		time.Sleep(2 * time.Minute)
		if !strings.Contains(out.String(), "another process has this node's ID") {
			t.Errorf("it does not say so: %s", out.String())
		}
		if n, _ := w.nodes[0].Node(testNode(1)); !n.Alive || n.Address != wireAddress(1) {
			t.Errorf("the first one is %+v", n)
		}
		closeNow(t, second)
	})
}

// The address of a node changes while it runs, and so does what its name leads to.
func TestAddressChangesWhileRunning(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, profile := range []Profile{LAN, WAN} {
		t.Run(profile.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newTown(t, 5, profile)
				name := "roaming-" + strings.ToLower(profile.String()) + ".test."
				w.names = map[int]string{3: name}
				lead := func(to int) {
					testNames.Store(name, []netip.Addr{netip.MustParseAddrPort(wireAddress(to)).Addr()})
				}
				lead(3)
				for n := range w.nodes {
					w.host(n, n, 1)
					w.start(n)
				}
				w.until(time.Minute, "all know all", func() bool { return w.agree(everyone) })
				w.wire.move(3, 33)
				lead(33)
				took := w.until(2*time.Minute, "all know the new address", func() bool {
					for _, g := range w.nodes {
						if n, _ := g.Node(testNode(3)); !n.Alive || n.Address != wireAddress(33) {
							return false
						}
					}
					return true
				})
				t.Log("took", took)
				// It goes on to hear of others, of their death too, and they hear of it.
				w.host(3, 7, 1)
				w.publish(3)
				w.stop(4)
				w.until(5*time.Minute, "the living know each other", func() bool { return w.agree(everyone) })
			})
		})
	}
}

// Two nodes restart, and each is where the other one was, as addresses are given out
// again. Neither takes itself for the other.
func TestTwoNodesSwapAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 5, WAN)
		w.startAll()
		w.stop(2)
		w.stop(3)
		w.startAt(2, 3)
		w.startAt(3, 2)
		w.until(15*time.Second, "all know the new addresses", func() bool {
			for _, g := range w.nodes {
				second, _ := g.Node(testNode(2))
				third, _ := g.Node(testNode(3))
				if !second.Alive || second.Address != wireAddress(3) || !third.Alive || third.Address != wireAddress(2) {
					return false
				}
			}
			return true
		})
	})
}

// A node that a member has found meanwhile has joined, although one of its peers keeps silent, and
// the other one need not be asked. Else its start would fail, or with Bootstrap make a second cluster.
func TestJoinOfANodeThatWasFound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 2, WAN)
		w.start(0)
		w.stop(0)
		w.remembered[0] = []string{wireAddress(9), wireAddress(1)}
		w.startAll()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if cluster, err := w.nodes[0].Join(ctx); err != nil || cluster != testCluster(1) {
			t.Errorf("cluster %s: %v", cluster, err)
		}
	})
}
