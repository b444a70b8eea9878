package sharded

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// The batch exceeds the history, and leaves it before the watcher has fetched more than its first pages.
func TestWatchGetsAllOfALargeBatch(t *testing.T) {
	c := start(t, 1, 1, WithShards(1))
	const keys = 33_000
	w, batch := c.watch(0, "", ""), c.stores[0].Batch()
	for i := range keys {
		batch.Put(fmt.Sprint("{t}", i), "v")
	}
	modelrig.Must(batch.Commit(c.ctx))(t)
	c.put(0, "last", "v")
	for i := range keys {
		modelrig.Equal(t, modelrig.Must(w.Next(c.ctx))(t).Key, fmt.Sprint("{t}", i))
	}
	modelrig.Equal(t, modelrig.Must(w.Next(c.ctx))(t).Key, "last")
}

// A server that holds no copy of a shard, and reaches no other, concludes from its shard map that it is cut off.
func TestRequireQuorumWithoutACopy(t *testing.T) {
	long.Only(t)
	keepVotes := func(cfg *copycat.Config) { cfg.VoteMoveTimeout = -1 } // or the node would get a copy
	modelrig.Simulate(t, 4, func(_ context.Context, t *testing.T, nodes *modelrig.Cluster) {
		c := serveOn(t, nodes, nodes.Nodes, 4, WithShards(1), WithTakeoverAfter(1<<50))
		c.healthy()
		node := slices.IndexFunc(c.stores, func(s *Store[string]) bool { return hosted(s) == 0 })
		s, w := c.stores[node], c.watch(node, "", "")
		c.put(node, "k", "v")
		ctx := copycat.RequireQuorum(c.ctx)
		modelrig.Must(w.Next(ctx))(t)
		for i, n := range c.Nodes {
			if i != node {
				n.Shutdown()
			}
		}
		modelrig.Is(t, modelrig.Err(w.Next(ctx)), copycat.ErrNoQuorum)
		modelrig.Is(t, getError(s.Get(ctx, "k", copycat.Linearizable)), copycat.ErrNoQuorum)
		modelrig.Is(t, modelrig.Err(s.Put(ctx, "k", "w")), ErrUnavailable)
	}, keepVotes)
}

// Each watcher is idle in most shards, and some resume from their cursors after every event.
func TestKeyWatchersWhileGrowing(t *testing.T) {
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s := modelrig.Must(Open[int](ctx, c.Node(0), "store", WithShards(2)))(t)
		const keys, puts = 24, 20
		quiet := modelrig.Must(s.Watch(ctx, "quiet", ""))(t)
		var work sync.WaitGroup
		for k := range keys {
			w := modelrig.Must(s.Watch(ctx, testKey(k), ""))(t)
			work.Go(func() {
				defer func() { w.Close() }()
				for want := range puts {
					e, err := w.Next(ctx)
					if err != nil || e.Value != want {
						t.Errorf("%s: got %d, %v, want %d", testKey(k), e.Value, err, want)
						return
					}
					if k%3 == 0 {
						time.Sleep(time.Duration(k) * 10 * time.Millisecond)
						w.Close()
						if resumed, err := s.Watch(ctx, testKey(k), w.Cursor()); err == nil {
							w = resumed
						}
					}
				}
			})
		}
		work.Go(func() {
			if err := s.Grow(ctx, 5); err != nil {
				t.Error(err)
			}
		})
		for i := range puts {
			for k := range keys {
				modelrig.Must(s.Put(ctx, testKey(k), i))(t)
			}
			time.Sleep(50 * time.Millisecond)
		}
		work.Wait()

		brief, stop := context.WithTimeout(ctx, time.Second)
		defer stop()
		modelrig.Is(t, modelrig.Err(quiet.Next(brief)), context.DeadlineExceeded)
		present := modelrig.Must(s.Watch(ctx, "", ""))(t)
		modelrig.Equal(t, quiet.Cursor(), present.Cursor())
		quiet.Close()
		present.Close()
		modelrig.Equal(t, len(s.tails.shards), 0)
		modelrig.Is(t, s.Close(ctx), nil)
	})
}
