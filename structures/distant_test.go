package structures_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/queue"
)

// farRoundTrip is the distance of node 2 from the other two, which are 30 ms apart.
const farRoundTrip = 100 * time.Millisecond

// ledByNode0 keeps a structure's leader away from node 2.
var ledByNode0 = copycat.WithPreferredDataCenter("dc1")

func threeSites(t *testing.T, test func(*testing.T, *virtual.Cluster)) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: func(_ int, cfg *copycat.Config) { cfg.Profile = copycat.WAN }}, func(t *testing.T, c *virtual.Cluster) {
		c.SetLatency(0, 1, 15*time.Millisecond)
		c.SetLatency(0, 2, farRoundTrip/2)
		c.SetLatency(1, 2, farRoundTrip/2)
		test(t, c)
	})
}

// Node 0 keeps the queue full. The distant producer is either always too late for a free place, or needs several.
func TestDistantProducerTakesItsTurn(t *testing.T) {
	long.Only(t)
	type put func(ctx context.Context, q *queue.Queue[string], key, value string) (uint64, error)
	plain := func(ctx context.Context, q *queue.Queue[string], _, value string) (uint64, error) {
		return q.Put(ctx, value)
	}
	once := func(ctx context.Context, q *queue.Queue[string], key, value string) (uint64, error) {
		return q.PutOnce(ctx, key, value)
	}
	for name, test := range map[string]struct {
		put       put
		bound     queue.Option
		work      time.Duration
		importers int
		value     string
	}{
		"Put":                     {plain, queue.WithCapacity(5), 150 * time.Millisecond, 1, "x"},
		"Put, a fast worker":      {plain, queue.WithCapacity(5), 0, 4, "x"},
		"Put of a larger value":   {plain, queue.WithMaxBytes(8), 100 * time.Millisecond, 1, "large"},
		"PutOnce":                 {once, queue.WithCapacity(5), 150 * time.Millisecond, 1, "x"},
		"PutOnce, a fast worker":  {once, queue.WithCapacity(5), 0, 4, "x"},
		"PutOnce, a single place": {once, queue.WithCapacity(1), 0, 1, "x"},
	} {
		t.Run(name, func(t *testing.T) {
			threeSites(t, func(t *testing.T, c *virtual.Cluster) {
				ctx, stop := context.WithCancel(t.Context())
				near, far := openQueue(t, c.Node(0), test.bound, queue.WithPlacement(ledByNode0)), openQueue(t, c.Node(2))
				var running sync.WaitGroup
				defer running.Wait()
				defer stop()
				running.Go(func() {
					_ = near.Consume(ctx, 1, func(context.Context, job) error { time.Sleep(test.work); return nil })
				})
				var imported atomic.Int64
				for range test.importers {
					running.Go(func() {
						for ctx.Err() == nil {
							_, _ = test.put(ctx, near, fmt.Sprint(imported.Add(1)), "x") // only the distant puts are checked
						}
					})
				}
				time.Sleep(3 * time.Second)
				for i := range 10 {
					brief, cancel := context.WithTimeout(ctx, 1500*time.Millisecond)
					rig.Must(test.put(brief, far, fmt.Sprint("far", i), test.value))(t)
					cancel()
				}
				if imported.Load() < 20 {
					t.Errorf("the near producer got only %d turns", imported.Load())
				}
			})
		})
	}
}

// Neither of the busy sites sees the other's puts in flight, so they use the place that each has left free.
func TestDistantProducerTakesItsTurnBesideTwoBusySites(t *testing.T) {
	long.Only(t)
	threeSites(t, func(t *testing.T, c *virtual.Cluster) {
		c.SetLatency(0, 2, 35*time.Millisecond)
		ctx, stop := context.WithCancel(t.Context())
		near := []*queue.Queue[string]{openQueue(t, c.Node(0), queue.WithCapacity(5), queue.WithPlacement(ledByNode0)), openQueue(t, c.Node(1))}
		far := openQueue(t, c.Node(2))
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { _ = near[0].Consume(ctx, 16, func(context.Context, job) error { return nil }) })
		for i := range 16 {
			running.Go(func() {
				for ctx.Err() == nil {
					_, _ = near[i%2].Put(ctx, "x") // only the distant puts are checked
				}
			})
		}
		time.Sleep(3 * time.Second)
		for range 10 {
			brief, cancel := context.WithTimeout(ctx, 1500*time.Millisecond)
			rig.Must(far.Put(brief, "far"))(t)
			cancel()
		}
	})
}
