package gossip

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// startCopy starts node n a second time, at another address. It has not called Found.
func (w *town) startCopy(n, address int, tune func(*Config)) *Gossip {
	c := testConfig(n, wireAddress(0))
	c.Profile, c.Incarnation, c.Cluster, c.Transport = w.profile, 9, testCluster(1), w.wire.end(address)
	c.Addresses = []string{wireAddress(n)}
	if tune != nil {
		tune(&c)
	}
	g, err := Start(c)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { closeNow(w.t, g) })
	return g
}

func reports(g *Gossip, kind ConflictKind) bool {
	return slices.ContainsFunc(g.Conflicts(), func(c Conflict) bool { return c.Kind == kind })
}

// locates reports whether all running nodes hold node n alive at an address.
func (w *town) locates(n, address int) bool {
	return !slices.ContainsFunc(w.nodes, func(g *Gossip) bool {
		if g == nil {
			return false
		}
		found, _ := g.Node(testNode(n))
		return !found.Alive || found.Address != wireAddress(address)
	})
}

func TestCheckUnique(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, addresses := range map[string][]string{
		"a fresh copy":                   {wireAddress(1)},
		"a copy that has run before":     {wireAddress(31), wireAddress(1)},
		"the original has moved since":   {wireAddress(77)},
		"a directory without an address": nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newTown(t, 3, LAN)
				w.startAll()
				copied := w.startCopy(1, 31, func(c *Config) { c.Addresses = addresses })
				if err := copied.CheckUnique(t.Context()); !errors.Is(err, ErrDuplicateNode) {
					t.Fatal(err)
				}
				w.until(time.Second, "the original reports the copy", func() bool { return reports(w.nodes[1], DuplicateSeen) })
				if !w.locates(1, 1) || !w.agree(everyone) || reports(w.nodes[1], Displaced) || reports(w.nodes[1], Withdrawn) {
					t.Error("the check has disturbed the cluster")
				}
				closeNow(t, copied)
				w.until(time.Minute, "the report expires", func() bool { return len(w.nodes[1].Conflicts()) == 0 })

				w.stop(1)
				moved, began := w.startCopy(1, 31, func(c *Config) { c.Addresses = addresses }), time.Now()
				if err := moved.CheckUnique(t.Context()); err != nil || time.Since(began) > time.Second {
					t.Errorf("as a move: %v after %v", err, time.Since(began))
				}
			})
		})
	}
}

// A copy that its start did not stop withdraws, and stays out when its original restarts.
func TestCopyWithdraws(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, reachable := range []bool{true, false} {
		t.Run(fmt.Sprint("reaches its original ", reachable), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newTown(t, 3, LAN)
				w.host(1, 1, 1)
				w.startAll()
				var withdrawn atomic.Bool
				copied := w.startCopy(1, 31, func(c *Config) {
					c.Withdraw = func() { withdrawn.Store(true) }
					if !reachable {
						w.wire.dropStreams(wireAddress(1))
						c.Introduce = func(context.Context, id.Node) error { return ErrDuplicateNode }
					}
				})
				copied.Publish([]Replica{{Group: testGroup(2), ID: 1}})
				copied.Found(testCluster(1))
				w.until(15*time.Second, "the copy withdraws", func() bool {
					if !w.locates(1, 1) {
						t.Fatal("the original was displaced")
					}
					return withdrawn.Load() && reports(copied, Withdrawn)
				})
				w.wire.dropStreams("")
				w.until(2*time.Minute, "the original's list is back", func() bool {
					return w.agree(everyone) && len(w.nodes[0].Holders(testStructure(2))) == 0
				})
				time.Sleep(3 * time.Minute)
				if !reports(w.nodes[1], DuplicateSeen) {
					t.Error("the original does not report the running copy")
				}
				w.stop(1)
				time.Sleep(2 * time.Minute)
				if n, _ := w.nodes[0].Node(testNode(1)); n.Alive {
					t.Errorf("the copy has taken over: %+v", n)
				}
				w.start(1)
				w.until(time.Minute, "the original is back", func() bool { return w.locates(1, 1) && w.agree(everyone) })
			})
		})
	}
}

// A copy that starts while its original is away looks like a move.
func TestOriginalReturnsAfterItsCopy(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, restarts := range []bool{true, false} {
		t.Run(fmt.Sprint("restarts ", restarts), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newTown(t, 3, LAN)
				w.host(1, 1, 1)
				w.startAll()
				if restarts {
					w.stop(1)
				} else {
					w.wire.cut(map[string]int{wireAddress(1): 1})
				}
				copied := w.startCopy(1, 31, nil)
				copied.Found(testCluster(1))
				copied.Publish([]Replica{{Group: testGroup(2), ID: 1}})
				w.until(time.Minute, "the copy is admitted", func() bool { return len(w.nodes[2].Holders(testStructure(2))) == 1 })
				time.Sleep(time.Minute)
				if w.wire.cut(nil); restarts {
					w.start(1)
				}
				w.until(time.Minute, "both report", func() bool { return reports(w.nodes[1], Displaced) && reports(copied, DuplicateSeen) })
				time.Sleep(2 * time.Minute)
				if n, _ := w.nodes[0].Node(testNode(1)); n.Address != wireAddress(31) || !reports(w.nodes[1], Displaced) || reports(copied, Withdrawn) {
					t.Fatalf("the admitted process did not stay: %+v, %v", n, copied.Conflicts())
				}
				closeNow(t, copied)
				w.until(20*time.Second, "the original is readmitted", func() bool { return w.locates(1, 1) && len(w.nodes[1].Conflicts()) == 0 })
				w.until(time.Minute, "with its list", func() bool { return w.agree(everyone) })
			})
		})
	}
}

// Rumors of the original's address outlive the copy's admission. They must not make the copy withdraw.
func TestAdmittedCopyIgnoresStaleRumor(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, LAN)
		w.startAll()
		w.stop(1)
		copied := w.startCopy(1, 31, nil)
		copied.Found(testCluster(1))
		w.until(time.Minute, "the copy is admitted", func() bool { return w.locates(1, 31) })
		w.start(1)
		time.Sleep(2 * time.Minute)
		if reports(copied, Withdrawn) || !reports(w.nodes[1], Displaced) {
			t.Fatalf("the copy reports %v, the original %v", copied.Conflicts(), w.nodes[1].Conflicts())
		}
	})
}

// Copies of all nodes admit each other on an isolated network, which is then connected to the originals'.
func TestClonedClusterWithdraws(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, LAN)
		w.startAll()
		w.wire.cut(map[string]int{wireAddress(30): 1, wireAddress(31): 1, wireAddress(32): 1})
		var copies []*Gossip
		for n := range 3 {
			copies = append(copies, w.startCopy(n, 30+n, func(c *Config) {
				c.Peers, c.Remembered = []string{wireAddress(30)}, []string{wireAddress((n + 1) % 3), wireAddress((n + 2) % 3)}
			}))
			copies[n].Found(testCluster(1))
		}
		w.until(time.Minute, "the copies form a cluster", func() bool { return len(copies[2].Nodes()) == 3 })
		w.wire.cut(nil)
		w.until(5*time.Minute, "all copies withdraw", func() bool {
			return !slices.ContainsFunc(copies, func(g *Gossip) bool { return !reports(g, Withdrawn) })
		})
		w.until(2*time.Minute, "the originals stay", func() bool { return w.locates(0, 0) && w.locates(1, 1) && w.locates(2, 2) })
	})
}

func TestSetIncarnation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, LAN)
		w.host(1, 1, 1)
		w.startAll()
		w.nodes[1].SetIncarnation(7)
		w.nodes[1].SetIncarnation(3)
		w.until(5*time.Second, "all know it", func() bool {
			n, _ := w.nodes[0].Node(testNode(1))
			return n.Incarnation == 7 && w.agree(everyone)
		})
	})
}

func TestBothSidesReportAnotherCluster(t *testing.T) {
	t.Parallel()
	for _, given := range []bool{true, false} {
		t.Run(fmt.Sprint("given as a peer ", given), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newTown(t, 1, LAN)
				w.startAll()
				foreign := w.startCopy(5, 5, func(c *Config) {
					if c.Cluster = testCluster(2); !given {
						c.Peers, c.Remembered = nil, c.Peers
					}
				})
				foreign.Found(testCluster(2))
				time.Sleep(time.Second)
				if reports(foreign, ForeignPeer) != given || reports(w.nodes[0], ForeignContact) != given || reports(foreign, ForeignContact) {
					t.Fatalf("the dialer reports %v, the other side %v", foreign.Conflicts(), w.nodes[0].Conflicts())
				}
				w.stop(0)
				w.until(time.Minute, "the report clears", func() bool { return len(foreign.Conflicts()) == 0 })
			})
		})
	}
}
