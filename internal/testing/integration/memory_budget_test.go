//go:build system

package integration

import (
	"context"
	"errors"
	"io"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// byteCounter is a state machine without state that counts the bytes it applies.
type byteCounter struct{ applied *atomic.Int64 }

func (m byteCounter) Apply(_ uint64, changes [][]byte) []any {
	for _, c := range changes {
		m.applied.Add(int64(len(c)))
	}
	return nil
}

func (byteCounter) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func (byteCounter) Restore(io.Reader) error { return nil }

// liveHeap returns the bytes that a garbage collection finds in use. HeapInUse also counts what is allocated while the
// collector sweeps, which beside running senders on a busy machine is hundreds of megabytes of garbage.
func liveHeap() int {
	runtime.GC()
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return int(live[0].Value.Uint64())
}

// Senders never pause, each structure has a consumer that never reads, and finally the quorum is lost.
// The subscriptions' windows alone would admit 1 GiB.
func TestMemoryBudgetHoldsUnderOverload(t *testing.T) {
	long.Only(t)
	const budget, structures, change, total = 256 << 20, 32, 64 << 10, 512 << 20
	before := nodetest.HeapInUse()
	c := copycattest.StartCluster(t, 3, func(cfg *copycat.Config) { cfg.MemoryBytes = budget })
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var applied atomic.Int64
	subs := make([]*copycat.Subscription, structures)
	for i := range subs {
		id, err := c.Nodes[0].AllocateNewDataStructure()
		if err == nil {
			subs[i], err = c.Nodes[0].Subscribe(id, byteCounter{&applied})
		}
		if err == nil {
			_, _, _, _, err = c.Nodes[0].SubscribeToDataStructure(id, func() ([]byte, error) { return nil, nil })
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Nodes[0].WaitHealthy(ctx); err != nil {
		t.Fatal(err)
	}

	var senders errgroup.Group
	for _, sub := range subs {
		senders.Go(func() (err error) {
			for err == nil && applied.Load() < total {
				err = sub.Send(ctx, make([]byte, change))
			}
			return err
		})
	}
	peak := 0
	for sample := time.Tick(100 * time.Millisecond); applied.Load() < total && ctx.Err() == nil; <-sample {
		peak = max(peak, liveHeap()-before)
	}
	if err := senders.Wait(); err != nil {
		t.Fatal(err)
	}
	if t.Logf("three overloaded nodes: peak heap %d MiB", peak>>20); peak > 3*budget {
		t.Error("the nodes exceed their budgets")
	}

	c.Nodes[1].Shutdown()
	c.Nodes[2].Shutdown()
	var blocked sync.WaitGroup
	for _, sub := range subs {
		blocked.Go(func() {
			var err error
			for err == nil {
				soon, cancel := context.WithTimeout(ctx, time.Second)
				err = sub.Send(soon, make([]byte, change))
				cancel()
			}
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Send did not block: %v", err)
			}
		})
	}
	blocked.Wait()
	heap := nodetest.HeapInUse() - before
	if t.Logf("one node without a quorum: heap %d MiB", heap>>20); heap > budget {
		t.Error("the node exceeds its budget")
	}
}

// Each proposal is twice the share for proposals, for other nodes and for delivery.
func TestMemoryBudgetAdmitsLargestProposals(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const change = 32 << 20
		var nodes []copycat.CopyCat
		var peers []string
		for _, dc := range []string{"dc1", "dc2", "dc3"} {
			cfg := testConfig(t, dc, peers...)
			cfg.MemoryBytes = 256 << 20
			cfg.MaxProposalBytes = change
			nodes = append(nodes, start(t, cfg))
			peers = []string{nodes[0].Status().GossipAddress}
		}
		for _, node := range nodes {
			waitStatus(t, node, "three nodes alive", func(s copycat.Status) bool { return alive(s) == 3 })
			requireIs(t, node.WaitHealthy(patiently(t, time.Minute)), nil)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		var proposers errgroup.Group
		for _, node := range nodes {
			proposers.Go(func() error {
				sub, err := copycat.SubscribeWith(ctx, node, copycat.NamedID("large"), byteCounter{new(atomic.Int64)})
				for _, size := range []int{1, change, 1} {
					if err == nil || errors.Is(err, copycat.ErrNoResult) { // which also means committed
						_, err = sub.Propose(ctx, make([]byte, size))
					}
				}
				if errors.Is(err, copycat.ErrNoResult) {
					return nil
				}
				return err
			})
		}
		if err := proposers.Wait(); err != nil {
			t.Fatal(err)
		}
	})
}
