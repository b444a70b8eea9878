package structures_test

import (
	"context"
	"errors"
	"iter"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// drain returns the error that ends a watch.
func drain[T any](watch iter.Seq2[T, error]) error {
	for _, err := range watch {
		if err != nil {
			return err
		}
	}
	return nil
}

type call func(context.Context) error

// Every call that would wait for a quorum ends, whether it began before the loss or after it.
func TestRequireQuorumEndsEveryWait(t *testing.T) {
	long.Medium(t)
	modelrig.Simulate(t, 3, func(ctx context.Context, t *testing.T, c *modelrig.Cluster) {
		cc := c.Nodes[0]
		m := modelrig.Must(kv.Open[int](ctx, cc, "map"))(t)
		lease := modelrig.Must(m.Grant(ctx, time.Hour))(t)
		log := modelrig.Must(eventlog.Open[int](ctx, cc, "log"))(t)
		v := modelrig.Must(value.Open[int](ctx, cc, "value"))(t)
		counter := modelrig.Must(value.OpenCounter(ctx, cc, "counter"))(t)
		members := modelrig.Must(group.Open[int](ctx, cc, "group"))(t)
		leaders := modelrig.Must(election.Open[int](ctx, cc, "election", election.WithTTL(time.Hour)))(t)
		modelrig.Must(leaders.Campaign(ctx, 1))(t)
		mutex := modelrig.Must(lock.Open(ctx, cc, "lock", lock.WithTTL(time.Hour)))(t)
		hold := modelrig.Must(mutex.Lock(ctx))(t)
		locks := modelrig.Must(lock.OpenSet(ctx, cc, "locks", lock.WithTTL(time.Second)))(t) // its session is lost first
		modelrig.Must(locks.Lock(ctx, "k"))(t)
		empty := modelrig.Must(queue.Open[int](ctx, cc, "empty"))(t)
		full := modelrig.Must(queue.Open[int](ctx, cc, "full", queue.WithCapacity(1)))(t)
		modelrig.Must(full.Put(ctx, 1))(t)
		store := modelrig.Must(sharded.Open[int](ctx, cc, "store", sharded.WithShards(2)))(t)
		watcher := modelrig.Must(store.Watch(ctx, "", ""))(t)
		marked := modelrig.Must(store.Watch(copycat.RequireQuorum(ctx), "", ""))(t)
		modelrig.Is(t, cc.WaitHealthy(ctx), nil)

		waits := map[string]call{
			"map watch":      func(ctx context.Context) error { return drain(m.Watch(ctx, kv.Span{}, 0)) },
			"keep alive":     lease.KeepAlive,
			"follow":         func(ctx context.Context) error { return drain(log.Follow(ctx, eventlog.Oldest)) },
			"value watch":    func(ctx context.Context) error { return drain(v.Watch(ctx)) },
			"counter watch":  func(ctx context.Context) error { return drain(counter.Watch(ctx)) },
			"group watch":    func(ctx context.Context) error { return drain(members.Watch(ctx)) },
			"observe":        func(ctx context.Context) error { return drain(leaders.Observe(ctx)) },
			"campaign":       func(ctx context.Context) error { return modelrig.Err(leaders.Campaign(ctx, 2)) },
			"lock":           func(ctx context.Context) error { return modelrig.Err(mutex.Lock(ctx)) },
			"keyed lock":     func(ctx context.Context) error { return modelrig.Err(locks.RLock(ctx, "k")) },
			"take":           func(ctx context.Context) error { return modelrig.Err(empty.Take(ctx)) },
			"put to a queue": func(ctx context.Context) error { return modelrig.Err(full.Put(ctx, 2)) },
			"sharded watch":  func(ctx context.Context) error { return modelrig.Err(watcher.Next(ctx)) },
			"marked watcher": func(context.Context) error { return modelrig.Err(marked.Next(ctx)) },
		}
		requests := map[string]call{
			"get": func(ctx context.Context) error { return modelrig.Err(m.Get(ctx, "k")) },
			"put": func(ctx context.Context) error { return modelrig.Err(m.Put(ctx, "k", 1)) },
			"transaction": func(ctx context.Context) error {
				return m.Txn(ctx, func(tx *kv.Txn[int]) error { return tx.Put("k", 1) })
			},
			"append":      func(ctx context.Context) error { return modelrig.Err(log.Append(ctx, 1)) },
			"join":        func(ctx context.Context) error { return modelrig.Err(members.Join(ctx, "a", 1)) },
			"unlock":      hold.Unlock,
			"open":        func(ctx context.Context) error { return modelrig.Err(kv.Open[int](ctx, cc, "map")) },
			"create":      func(ctx context.Context) error { return modelrig.Err(kv.Open[int](ctx, cc, "new")) },
			"sharded put": func(ctx context.Context) error { return modelrig.Err(store.Put(ctx, "k", 1)) },
			"list":        func(ctx context.Context) error { return modelrig.Err(store.List(ctx, sharded.Query{})) },
			"grow":        func(ctx context.Context) error { return store.Grow(ctx, 3) },
		}
		begin := func(calls map[string]call) (check func()) {
			results := map[string]func() (struct{}, error){}
			for name, f := range calls {
				results[name] = modelrig.Go(func() (struct{}, error) { return struct{}{}, f(copycat.RequireQuorum(ctx)) })
			}
			return func() {
				for name, result := range results {
					if _, err := result(); !errors.Is(err, copycat.ErrNoQuorum) || errors.Is(err, context.Canceled) {
						t.Errorf("%s: %v", name, err)
					}
				}
			}
		}

		patient := modelrig.Go(func() (*queue.Delivery[int], error) { return empty.Take(ctx) })
		nextEvent := modelrig.Pull(t, m.Watch(ctx, kv.Key("after"), 0))
		patientWatch := modelrig.Go(nextEvent)
		early := begin(waits)
		modelrig.Eventually(t, func() bool { return modelrig.Must(mutex.Status(ctx))(t).Waiters == 1 })
		c.Nodes[1].Shutdown()
		c.Nodes[2].Shutdown()
		begin(requests)()
		early()
		begin(waits)()
		modelrig.Is(t, modelrig.Err(m.Get(copycat.RequireQuorum(ctx), "k", copycat.LocalRead)), kv.ErrNotFound)

		c.Start(1)
		modelrig.Must(empty.Put(ctx, 7))(t)
		modelrig.Equal(t, modelrig.Must(patient())(t).Value, 7)
		modelrig.Must(m.Put(ctx, "after", 8))(t)
		modelrig.Equal(t, modelrig.Must(patientWatch())(t).New.Value, 8)
		modelrig.Must(store.Put(ctx, "after", 9))(t)
		modelrig.Eventually(t, func() bool {
			e, err := marked.Next(ctx)
			return err == nil && e.Key == "after"
		})
		modelrig.Is(t, store.Close(ctx), nil)
	})
}
