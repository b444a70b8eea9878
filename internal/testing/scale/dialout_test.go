//go:build system

package scale

import (
	"context"
	"flag"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/kv"
)

var podsBehindNAT = flag.Int("scale.nat", 150, "the pods of TestPodsBehindOneAddressStartTogether")

// podFleet is three storage nodes in three data centers, and pods in a fourth that have one map open. All have a key.
type podFleet struct {
	*virtual.Cluster
	pods    []int
	started time.Duration // until the last pod had opened the map
}

func withPodFleet(t *testing.T, pods int, dialOut bool, oneWay time.Duration, test func(*testing.T, podFleet)) {
	configure := func(i int, cfg *copycat.Config) {
		cfg.Logger, cfg.ClusterKey = slog.New(slog.DiscardHandler), []byte("0123456789abcdef")
		if cfg.NonVoting = i >= voters; cfg.NonVoting {
			cfg.DataCenter, cfg.PeersToContact = "shop", []string{virtual.Host(0), virtual.Host(1), virtual.Host(2)}
		}
		if cfg.NonVoting && dialOut {
			cfg.Hostname = ""
		}
	}
	virtual.Run(t, virtual.Options{Nodes: voters, Configure: configure, Tick: 20 * time.Second}, func(t *testing.T, c *virtual.Cluster) {
		put(t, c.Node(0))
		f := podFleet{Cluster: c}
		for range pods {
			pod := c.Add(configure)
			for voter := range voters {
				c.Net.SetLatency(virtual.Host(pod), virtual.Host(voter), oneWay)
			}
			f.pods = append(f.pods, pod)
		}
		if dialOut {
			c.MoveBehindNAT(f.pods...)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		began := time.Now()
		var starts errgroup.Group
		for _, pod := range f.pods {
			starts.Go(func() error {
				if err := c.StartContext(ctx, pod); err != nil {
					return err
				}
				_, err := kv.Open[int](ctx, c.Node(pod), "map")
				return err
			})
		}
		check(t, starts.Wait())
		f.started = time.Since(began)
		test(t, f)
	})
}

// sent returns the bytes that the storage nodes and the pods have sent.
func (f podFleet) sent() (storage, pods int64) {
	for voter := range voters {
		for to := range f.Len() {
			storage += f.Net.SentTo(virtual.Host(voter), virtual.Host(to))
		}
	}
	return storage, f.Net.Sent() - storage
}

// idleCost returns a pod's share of the connections and listeners, and the bytes that it sends in a second.
func (f podFleet) idleCost(t *testing.T, settle, measure time.Duration) (sockets, bytes float64) {
	time.Sleep(settle)
	storageBefore, podsBefore := f.sent()
	time.Sleep(measure)
	storage, pods := f.sent()
	ends, listeners := f.Net.Open()
	listeners -= 2*voters + f.Len() // those of the storage nodes, and of the CLI
	sockets, bytes = float64(ends/2+listeners)/float64(len(f.pods)), float64(pods-podsBefore)/measure.Seconds()/float64(len(f.pods))
	t.Logf("%d connections; a pod has %.1f TCP sockets and sends %.0f bytes a second, and a storage node %.0f",
		ends/2, sockets, bytes, float64(storage-storageBefore)/measure.Seconds()/voters)
	return sockets, bytes
}

func TestPodThatDialsOutCostsLessThanOneThatIsDialed(t *testing.T) {
	long.Only(t)
	var sockets, bytes [2]float64
	for i, name := range []string{"dialed", "dialing out"} {
		t.Run(name, func(t *testing.T) {
			withPodFleet(t, 48, i == 1, time.Millisecond, func(t *testing.T, f podFleet) {
				sockets[i], bytes[i] = f.idleCost(t, 75*time.Second, time.Minute)
			})
		})
	}
	if sockets[1] >= sockets[0] || bytes[1] > bytes[0]/2 {
		t.Errorf("dialed and dialing out, a pod has %.1f sockets, and sends %.0f bytes a second", sockets, bytes)
	}
}

// A pod that dials out has no port whose refusal would prove its death.
func TestFastFailoverFromAKilledPod(t *testing.T) {
	long.Only(t)
	for name, dialOut := range map[string]bool{"dialed": false, "dialing out": true} {
		t.Run(name, func(t *testing.T) {
			withPodFleet(t, 2, dialOut, time.Millisecond, func(t *testing.T, f podFleet) {
				campaign := func(pod int) {
					e, err := election.Open[int](t.Context(), f.Node(pod), "leader", election.WithFastFailover())
					if err == nil {
						_, err = e.Campaign(t.Context(), pod)
					}
					if err != nil {
						t.Error(err)
					}
				}
				campaign(f.pods[0])
				var second sync.WaitGroup
				second.Go(func() { campaign(f.pods[1]) })
				time.Sleep(10 * time.Second)
				began := time.Now()
				f.Kill(f.pods[0])
				second.Wait()
				if t.Log("the other pod leads after", time.Since(began)); time.Since(began) > 3*time.Second {
					t.Errorf("the failover took %v", time.Since(began))
				}
			})
		})
	}
}

// The pods begin more handshakes at once than a storage node admits from the address of one machine.
func TestPodsBehindOneAddressStartTogether(t *testing.T) {
	long.Only(t)
	withPodFleet(t, *podsBehindNAT, true, 20*time.Millisecond, func(t *testing.T, f podFleet) {
		storage, _ := f.sent()
		t.Logf("%d pods have opened the map after %v; a storage node has sent %d kB", len(f.pods), f.started, storage/voters/1000)
		if f.started > 10*time.Second {
			t.Errorf("the start took %v", f.started)
		}
		f.idleCost(t, 10*time.Second, 10*time.Second)
		var memory runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&memory)
		t.Logf("all nodes together have a heap of %d MB", memory.HeapAlloc>>20)
		put(t, f.Node(f.pods[0]))
		for _, observer := range []int{0, f.pods[0]} {
			nodes := f.Node(observer).Status().Nodes
			if len(nodes) != f.Len() || slices.ContainsFunc(nodes, func(n copycat.NodeStatus) bool { return !n.Alive }) {
				t.Errorf("node %d lists %d of %d nodes, or some as down", observer, len(nodes), f.Len())
			}
		}
		for _, pod := range f.pods {
			f.Kill(pod) // one orderly stop after the other takes long
		}
	})
}
