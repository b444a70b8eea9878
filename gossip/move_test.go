package gossip

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// The address of a running node changes and changes back, before and after the node has
// noticed. It ends where it is, and never takes itself for another process.
func TestAddressChangesBack(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, stay := range []time.Duration{time.Second, 7 * time.Second, 17 * time.Second, 20 * time.Second} {
		t.Run(stay.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newTown(t, 5, LAN)
				var out syncBuffer
				w.log = slog.New(slog.NewTextHandler(&out, nil))
				name := "back-after-" + stay.String() + ".test."
				w.names = map[int]string{3: name}
				lead := func(to int) {
					testNames.Store(name, []netip.Addr{netip.MustParseAddrPort(wireAddress(to)).Addr()})
				}
				lead(3)
				w.startAll()
				at := 3
				for _, to := range []int{33, 3, 33, 34, 3} {
					w.wire.move(at, to)
					lead(to)
					at = to
					time.Sleep(stay)
				}
				w.until(time.Minute, "all know where it is", func() bool {
					for _, g := range w.nodes {
						if n, _ := g.Node(testNode(3)); !n.Alive || n.Address != wireAddress(3) {
							return false
						}
					}
					return w.agree(everyone)
				})
				if strings.Contains(out.String(), "another process has this node's ID") {
					t.Error("it takes itself for another process")
				}
			})
		})
	}
}

// A node goes on at an address of the same kind: the others may not reach one of the
// other kind, which comes first here.
func TestMovesToTheSameKindOfAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 2, LAN)
		const name = "two-kinds.test."
		w.names = map[int]string{1: name}
		lead := func(to int) {
			testNames.Store(name, []netip.Addr{netip.IPv6Loopback(), netip.MustParseAddrPort(wireAddress(to)).Addr()})
		}
		lead(1)
		w.start(0)
		w.start(1)
		w.until(time.Minute, "all know all", func() bool { return w.agree(everyone) })
		w.wire.move(1, 11)
		w.wire.forward("[::1]:7946", 11)
		lead(11)
		time.Sleep(time.Minute)
		if now := w.nodes[1].address().String(); now != wireAddress(11) {
			t.Errorf("it is at %s", now)
		}
	})
}

// A machine that has lost its address for a while hears from its resolver that its name is on loopback, where it
// always answers. It does not move there; and if it has started there, it does not stay.
func TestLoopbackIsNoPlaceToStay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 2, LAN)
		const name = "myself.test."
		loopback := netip.MustParseAddrPort("127.0.0.2:7946")
		w.names = map[int]string{1: name}
		lead := func(to netip.AddrPort) { testNames.Store(name, []netip.Addr{to.Addr()}) }
		lead(netip.MustParseAddrPort(wireAddress(1)))
		w.start(0)
		w.start(1)
		w.until(time.Minute, "all know all", func() bool { return w.agree(everyone) })
		g := w.nodes[1]
		w.wire.move(1, 11)
		w.wire.forward(loopback.String(), 11)
		lead(loopback)
		time.Sleep(time.Minute) // several looks at the name
		if g.address() == loopback {
			t.Error("it has moved to loopback")
		}
		g.moveTo(loopback)
		lead(netip.MustParseAddrPort(wireAddress(11)))
		w.until(time.Minute, "it has left loopback", func() bool { return g.address().String() == wireAddress(11) })
	})
}

// A node that comes back at another address says so at once, also if it remembers many
// nodes that are gone.
func TestRestartElsewhereWithManyDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, WAN)
		w.startAll()
		w.stop(2)
		for n := range 60 {
			w.remembered[2] = append(w.remembered[2], wireAddress(100+n))
		}
		w.startAt(2, 22)
		w.until(20*time.Second, "all know the new address", func() bool {
			n, _ := w.nodes[0].Node(testNode(2))
			return n.Alive && n.Address == wireAddress(22)
		})
	})
}

// A node restarts at a new address again and again: at once, while rumors of its last move go round,
// and after outages that end around the time when the members declare it dead. Its former addresses drop packets.
func TestNewAddressAtEachRestart(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, nodes := range []int{3, 7} {
		synctest.Test(t, func(t *testing.T) {
			w := newTown(t, nodes, WAN)
			w.startAll()
			for restart := 1; restart <= 16; restart++ {
				w.stop(2)
				if restart%8 == 0 {
					w.until(5*time.Minute, "its death", func() bool { n, _ := w.nodes[0].Node(testNode(2)); return !n.Alive })
				}
				w.startAt(2, 20+restart)
				w.until(8*time.Second, "all know the new address", func() bool {
					for _, g := range w.nodes {
						if n, _ := g.Node(testNode(2)); !n.Alive || n.Address != wireAddress(20+restart) {
							return false
						}
					}
					return true
				})
			}
		})
	}
}

// A node moves three times while it joins, leaves or closes.
func TestMovesMeanwhile(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for what, meanwhile := range map[string]func(*Gossip){
		"it joins": func(g *Gossip) { _, _ = g.Join(context.Background()) },
		"it leaves": func(g *Gossip) {
			go g.SetLeaving(true)
			_ = g.Leave(context.Background())
		},
		"it closes": func(g *Gossip) { _ = g.Close() },
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			for range 20 {
				synctest.Test(t, func(t *testing.T) {
					w := newWire()
					first := findOn(t, w, 0)
					first.Found(testCluster(1))
					second := findOn(t, w, 1, wireAddress(0))
					if what != "it joins" {
						join(t, second)
					}
					var both sync.WaitGroup
					both.Go(func() { meanwhile(second) })
					for at := 1; at < 4; at++ {
						w.move(at, at+1)
						second.moveTo(netip.MustParseAddrPort(wireAddress(at + 1)))
					}
					both.Wait()
					time.Sleep(40 * time.Second)
					if n, _ := first.Node(testNode(1)); what == "it joins" && (!n.Alive || n.Address != wireAddress(4)) {
						t.Errorf("it is taken to be %+v", n)
					}
					closeAll(t, first, second)
				})
			}
		})
	}
}

// While one memberlist takes over from another, both tell of nodes. What the earlier one
// says last does not hide that the later one knows a node: it would not say so again.
func TestLateWordOfTheFormerMemberlist(t *testing.T) {
	t.Parallel()
	g := newGossip(testConfig(0))
	event := func(list uint64) contents {
		who := identity{cluster: testCluster(1), incarnation: 1}
		e := nodeEvent{node: testNode(1), alive: true, identity: who, address: netip.MustParseAddrPort(wireAddress(1)), list: list}
		return contents{events: map[id.Node]nodeEvent{e.node: e}}
	}
	g.tracker.digest(event(1))
	g.tracker.digest(event(0))
	g.tracker.digest(contents{list: 1})
	if n, _ := g.Node(testNode(1)); !n.Alive {
		t.Error("the node is taken for dead")
	}
}
