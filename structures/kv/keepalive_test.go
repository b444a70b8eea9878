package kv

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// A renewal counts from its commit, and its answer may come much later. The owner is cut off just after such an
// answer, and must give up while its key still exists.
func TestKeepAliveGivesUpFirstAfterASlowAnswer(t *testing.T) {
	long.Medium(t)
	const owner, oneWay = 2, 600 * time.Millisecond
	const ttl = 2 * time.Second // two round trips fit
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		reader := modelrig.Must(Open[int](ctx, c.Node(0), "m", WithPlacement(copycat.WithPreferredDataCenter("dc1"))))(t)
		m := modelrig.Must(Open[int](ctx, c.Node(owner), "m"))(t)
		modelrig.Is(t, c.Node(0).WaitHealthy(ctx), nil)
		lease := modelrig.Must(m.Grant(ctx, ttl))(t)
		modelrig.Must(m.Put(ctx, "k", 1, WithLease(lease.ID())))(t)
		ended := make(chan error, 1)
		go func() { ended <- lease.KeepAlive(ctx) }()
		expiry := func() int64 { return modelrig.Must(lease.lookUp(ctx))(t).Expires }
		awaitAnswers := func(count int) {
			for range count {
				for last := expiry(); expiry() == last; {
					time.Sleep(10 * time.Millisecond)
				}
			}
		}
		awaitAnswers(2)
		modelrig.Equal(t, modelrig.Must(lease.lookUp(ctx))(t).Keeper != 0, true)
		c.SetLatency(0, owner, oneWay)
		c.SetLatency(1, owner, oneWay)
		awaitAnswers(2)
		modelrig.Equal(t, len(ended), 0)
		c.Isolate(owner)

		modelrig.Is(t, <-ended, ErrLeaseUnconfirmed)
		modelrig.Must(reader.Get(ctx, "k"))(t)
		time.Sleep(ttl)
		modelrig.Is(t, modelrig.Err(reader.Get(ctx, "k")), ErrNotFound)
	})
}
