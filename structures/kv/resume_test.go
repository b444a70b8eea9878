package kv

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// withThreeCopies opens a map on three nodes, of which the first leads.
func withThreeCopies(t *testing.T, test func(*testing.T, *virtual.Cluster, []*Map[int])) {
	t.Helper()
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
		var maps []*Map[int]
		for i := range 3 {
			maps = append(maps, modelrig.Must(Open[int](t.Context(), c.Node(i), "m", WithPlacement(copycat.WithPreferredDataCenter("dc1"))))(t))
		}
		modelrig.Is(t, c.Node(0).WaitHealthy(t.Context()), nil)
		test(t, c, maps)
	})
}

// A process resumes a lease on a node that has missed the predecessor's return of its grace, and whose clock is behind.
func TestResumedKeepAliveGivesUpBeforeTheLeaseEnds(t *testing.T) {
	long.Medium(t)
	const ttl = 10 * time.Second
	withThreeCopies(t, func(t *testing.T, c *virtual.Cluster, maps []*Map[int]) {
		ctx := t.Context()
		lease := modelrig.Must(maps[0].Grant(ctx, ttl))(t)
		modelrig.Must(maps[0].Put(ctx, "k", 1, WithLease(lease.ID())))(t)
		c.StepClock(2, -time.Minute)
		keeping, stop := context.WithCancel(ctx)
		go func() { _ = lease.KeepAlive(keeping) }()
		time.Sleep(5300 * time.Millisecond)
		c.Isolate(2)
		stop()
		for _, pause := range []time.Duration{4 * time.Second, 600 * time.Millisecond} {
			time.Sleep(pause)
			modelrig.Is(t, maps[2].Lease(lease.ID()).KeepAlive(ctx), ErrLeaseUnconfirmed)
			modelrig.Must(maps[1].Get(ctx, "k"))(t)
		}
		c.Heal()
	})
}

func TestKeepAliveTakesOverDuringTheGraceOfADeadKeeper(t *testing.T) {
	const ttl = 10 * time.Second
	withThreeCopies(t, func(t *testing.T, c *virtual.Cluster, maps []*Map[int]) {
		ctx := t.Context()
		lease := modelrig.Must(maps[2].Grant(ctx, ttl))(t)
		go func() { _ = lease.KeepAlive(ctx) }()
		time.Sleep(5300 * time.Millisecond)
		c.Crash(2)
		time.Sleep(ttl + time.Second)
		keeping, stop := context.WithTimeout(ctx, ttl)
		defer stop()
		modelrig.Is(t, maps[1].Lease(lease.ID()).KeepAlive(keeping), context.DeadlineExceeded)
	})
}

func TestWhatIsWrittenAfterAllClocksSteppedLastsItsTTL(t *testing.T) {
	long.Medium(t)
	const ttl = 20 * time.Second
	for name, down := range map[string]bool{"all run": false, "one is down": true} {
		t.Run(name, func(t *testing.T) {
			withThreeCopies(t, func(t *testing.T, c *virtual.Cluster, maps []*Map[int]) {
				ctx, m := t.Context(), maps[0]
				time.Sleep(5 * time.Second)
				if down {
					c.Shutdown(2)
					time.Sleep(15 * time.Second) // until gossip has noticed
				}
				for i := range 3 {
					c.StepClock(i, time.Hour)
				}
				modelrig.Must(m.Put(ctx, "k", 1, WithTTL(ttl)))(t)
				if ahead := time.Until(modelrig.Must(m.Get(ctx, "k"))(t).Expires) - ttl; (ahead - time.Hour).Abs() > time.Second {
					t.Errorf("log time is %s ahead, so the step is still to come", ahead)
				}
				time.Sleep(ttl - time.Second)
				modelrig.Must(m.Get(ctx, "k"))(t)
				time.Sleep(2 * time.Second)
				if _, err := m.Get(ctx, "k"); !errors.Is(err, ErrNotFound) {
					t.Errorf("after its TTL: %v", err)
				}
			})
		})
	}
}
