package gossip

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// A node that receives no packets, or only small ones, is named on both sides and still learns of joins
// and replicas promptly.
func TestLostPacketsAreReportedAndBypassed(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, profile := range []Profile{LAN, WAN} {
		for passes, lostBytes := range map[int]int{0: 0, 1150: maxSentPacket} {
			t.Run(fmt.Sprint(profile, "/", passes), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					const deaf = 2
					w := newTown(t, 6, profile)
					w.wire.limit(wireAddress(deaf), passes)
					for n := range 3 {
						w.start(n)
					}
					w.until(time.Minute, "both sides report the fault", func() bool {
						return len(w.nodes[deaf].UDPFaults()) == 2 && len(w.nodes[0].UDPFaults()) > 0
					})
					want := []UDPFault{{w.nodes[deaf].config.Node, wireAddress(deaf), lostBytes}}
					if got := w.nodes[0].UDPFaults(); !slices.Equal(got, want) {
						t.Errorf("faults %v, want %v", got, want)
					}
					for n := 3; n < len(w.nodes); n++ {
						w.host(n, n, 1)
						w.start(n)
						w.until(8*time.Second, "the node without UDP knows the new one", func() bool { return w.nodes[deaf].Stats().Alive == n+1 })
						w.until(20*time.Second, "all know its replica", func() bool { return w.agree(everyone) })
					}
					w.wire.deafen("")
					w.until(time.Minute, "the faults clear", func() bool {
						return !slices.ContainsFunc(w.nodes, func(g *Gossip) bool { return len(g.UDPFaults()) > 0 })
					})
				})
			})
		}
	}
}

func TestSilentMemberIsNoUDPFault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, WAN)
		w.startAll()
		w.wire.cut(map[string]int{wireAddress(2): 1})
		for range 120 {
			time.Sleep(time.Second)
			if faults := slices.Concat(w.nodes[0].UDPFaults(), w.nodes[2].UDPFaults()); len(faults) > 0 {
				t.Fatal(faults)
			}
		}
	})
}

// A member that is far away or short of CPU answers after the probe's timeout, on both protocols.
func TestLateAnswersAreNoUDPFault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 2, LAN)
		w.startAll()
		w.wire.lag.Store(int64(LAN.memberlist().ProbeTimeout) * 6 / 10)
		for range 120 {
			time.Sleep(time.Second)
			if faults := slices.Concat(w.nodes[0].UDPFaults(), w.nodes[1].UDPFaults()); len(faults) > 0 {
				t.Fatal(faults)
			}
		}
		if alive := w.nodes[0].Stats().Alive; alive != 2 {
			t.Errorf("%d nodes are alive", alive)
		}
	})
}
