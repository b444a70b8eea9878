package sharded

import (
	"fmt"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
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
	c := start(t, 4, 4, WithShards(1), WithTakeoverAfter(1<<50))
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
}
