package structures_test

import (
	"context"
	"testing"
	"time"

	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
)

func TestLeaseEndsUnderItsOwnContext(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		c.SetLatency(0, 1, 10*time.Millisecond) // so that no commit overtakes the end of a context
		c.SetLatency(0, 2, 10*time.Millisecond)
		ctx, cc := t.Context(), c.Node(0)

		mutex := rig.Must(lock.Open(ctx, cc, "lock"))(t)
		hold := rig.Must(mutex.Lock(ctx))(t)
		rig.Is(t, hold.Unlock(hold.Context()), nil)
		rig.Is(t, mutex.Close(rig.Must(mutex.Lock(ctx))(t).Context()), nil)

		member := rig.Must(rig.Must(group.Open[int](ctx, cc, "group"))(t).Join(ctx, "a", 1))(t)
		rig.Is(t, member.Leave(member.Context()), nil)

		leaders := rig.Must(election.Open[int](ctx, cc, "election"))(t)
		var results []error
		_ = leaders.Run(ctx, 1, func(ctx context.Context, l *election.Leadership[int]) error {
			end := l.Resign
			if len(results) > 0 {
				end = leaders.Close // which ends Run
			}
			results = append(results, end(ctx))
			return nil
		})

		jobs := openQueue(t, cc)
		rig.Must(jobs.Put(ctx, "job"))(t)
		consuming, stop := context.WithTimeout(ctx, 10*time.Second)
		defer stop()
		_ = jobs.Consume(consuming, 1, func(ctx context.Context, d *queue.Delivery[string]) error {
			ends := []func(context.Context) error{d.Release, d.Nack, d.Ack}
			results = append(results, ends[len(results)-2](ctx))
			return nil
		})
		rig.Equal(t, len(results), 5)
		for _, err := range results {
			rig.Is(t, err, nil)
		}
	})
}

func TestReleaseUnderItsOwnContextIsBoundedWithoutAQuorum(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		locks := rig.Must(lock.OpenSet(t.Context(), c.Node(0), "locks", lock.WithTTL(time.Minute)))(t)
		first, second := rig.Must(locks.Lock(t.Context(), "a"))(t), rig.Must(locks.Lock(t.Context(), "b"))(t)
		defer c.Isolate(0)()

		began := time.Now()
		ctx, cancel := context.WithTimeout(first.Context(), time.Second)
		defer cancel()
		rig.Is(t, first.Unlock(ctx), structures.ErrOutcomeUnknown)
		rig.Equal(t, time.Since(began), time.Second)

		began = time.Now()
		rig.Is(t, second.Unlock(second.Context()), structures.ErrOutcomeUnknown)
		rig.Equal(t, time.Since(began), 3*time.Second)
	})
}
