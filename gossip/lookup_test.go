package gossip

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestMissedJoinIsLookedUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const deaf = 2
		w := newTown(t, 4, WAN)
		for n := range 3 {
			w.start(n)
		}
		w.until(time.Minute, "three know each other", func() bool { return w.agree(everyone) })
		w.wire.deafen(wireAddress(deaf))
		w.start(3)
		w.until(time.Second, "the join", func() bool { return w.nodes[0].Stats().Alive == 4 })
		w.nodes[deaf].LookUp(w.nodes[3].config.Node, 0)
		w.until(4*time.Second, "the node without UDP knows the new one", func() bool { return w.nodes[deaf].Stats().Alive == 4 })
	})
}

func TestRefreshBringsMissedState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 2, WAN)
		w.startAll()
		deaf, other := w.nodes[0], w.nodes[1]
		drained := func() bool { n, _ := deaf.Node(other.config.Node); return n.Drained }
		w.wire.deafen(wireAddress(0))
		other.SetDrained(true)
		if drained() {
			t.Fatal("the broadcast was not missed")
		}
		deaf.Refresh(other.config.Node)
		w.until(500*time.Millisecond, "the drain is known", drained)
	})
}

func TestCallerThatPassesForDeadIsLookedUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, WAN)
		w.startAll()
		w.wire.cut(map[string]int{wireAddress(2): 1})
		w.until(5*time.Minute, "its death", func() bool { return w.nodes[0].Stats().Alive == 2 })
		w.wire.deafen(wireAddress(0))
		w.wire.cut(nil)
		w.nodes[0].LookUp(w.nodes[2].config.Node, 1)
		w.until(5*time.Second, "its return", func() bool { return w.nodes[0].Stats().Alive == 3 })
	})
}

func TestLookupsOfNodesThatAreGoneCostLittle(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, LAN)
		w.startAll()
		time.Sleep(2 * time.Minute)
		usual, _ := w.perSecond(func() { time.Sleep(5 * time.Minute) })
		asking, _ := w.perSecond(func() {
			for range 300 {
				for n := range 2 * maxLookups {
					w.nodes[0].LookUp(id.Node{0: 0xEE, 1: byte(n), 2: byte(n >> 8)}, 0)
				}
				time.Sleep(time.Second)
			}
		})
		if asking > 1.5*usual {
			t.Errorf("%.0f bytes per second, and %.0f without lookups", asking, usual)
		}
	})
}
