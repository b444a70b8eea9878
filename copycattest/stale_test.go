package copycattest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// got returns a function that takes the test, so that it can wrap a call with two results.
func got[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return v
	}
}

// aloneAgain restarts a node while the others are down.
func aloneAgain(c *copycattest.Simulation, node int, end func(int)) copycat.CopyCat {
	end(node)
	for i := range 3 {
		c.Crash(i)
	}
	return c.Start(node)
}

var summing = copycat.TypedMachine[int, int, int]{Apply: func(sum *int, n int, _ copycat.Commit) int { *sum += n; return *sum }}

func TestEveryStructureOpensWithoutAQuorum(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx, cc := copycat.AllowStale(t.Context()), c.Node(0) // it also creates
		got(got(value.OpenCounter(ctx, cc, "counter"))(t).Add(ctx, 7))(t)
		got(got(eventlog.Open[int](ctx, cc, "log", eventlog.WithRetention(eventlog.Retention{MaxAge: 30 * time.Minute})))(t).Append(ctx, 1, 2))(t)
		got(got(queue.Open[int](ctx, cc, "queue"))(t).Put(ctx, 1))(t)
		got(got(sharded.Open[int](ctx, cc, "store", sharded.WithShards(2)))(t).Put(ctx, "key", 7))(t)
		got(got(summing.Subscribe(ctx, cc, copycat.NamedID("sum")))(t).Propose(ctx, 7))(t)
		openLeased := func(ctx context.Context, cc copycat.CopyCat) *lock.Set {
			got(lock.Open(ctx, cc, "lock"))(t)
			got(election.Open[int](ctx, cc, "election"))(t)
			got(group.Open[int](ctx, cc, "group"))(t)
			return got(lock.OpenSet(ctx, cc, "locks"))(t)
		}
		openLeased(ctx, cc)

		cc = aloneAgain(c, 0, c.Stop)
		ctx = copycat.AllowStale(within(t, time.Second))
		locks := openLeased(ctx, cc)
		q := got(queue.Open[int](ctx, cc, "queue", queue.WithRetry(queue.Retry{MaxAttempts: 5})))(t)
		l := got(eventlog.Open[int](ctx, cc, "log", eventlog.WithRetention(eventlog.Retention{MaxAge: time.Hour})))(t)
		e, _, err := got(sharded.Open[int](ctx, cc, "store"))(t).Get(ctx, "key", copycat.LocalRead)
		check(t, err)
		var sum int
		check(t, got(summing.Subscribe(ctx, cc, copycat.NamedID("sum")))(t).View(ctx, copycat.LocalRead, func(s int) { sum = s }))
		if all := fmt.Sprint(got(got(value.OpenCounter(ctx, cc, "counter"))(t).Get(ctx, copycat.LocalRead))(t), e.Value, sum,
			got(q.Status(ctx, copycat.LocalRead))(t).Ready, got(l.Status(ctx, copycat.LocalRead))(t).Next); all != "7 7 7 1 3" {
			t.Errorf("the stored copies hold %s", all)
		}
		if _, err := kv.Open[int](ctx, cc, "counter"); !errors.Is(err, structures.ErrWrongKind) {
			t.Errorf("another kind: %v", err)
		}
		if _, err := kv.Open[int](ctx, cc, "unknown"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("without a copy: %v", err)
		}
		if _, err := locks.TryLock(within(t, 20*time.Second), "key"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a lock without a quorum: %v", err)
		}

		c.Start(1)
		ctx = within(t, time.Minute)
		got(locks.Lock(ctx, "key"))(t)
		time.Sleep(5 * time.Second)
		c.Start(2) // WithRetry raises the feature level, which needs every node's version
		time.Sleep(20 * time.Second)
		if retry, age := got(q.Retry(ctx))(t), got(l.Status(ctx))(t).Retention.MaxAge; retry.MaxAttempts != 5 || age != time.Hour {
			t.Errorf("the options have not taken effect: %+v, %v", retry, age)
		}
	})
}

func TestStoredCopyHoldsWhatWasAppliedAndNothingElse(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const delay, writes = 200 * time.Millisecond, 25
	for node := range 2 { // the leader, and a follower
		copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
			ring := got(copycat.NewKeyring(1, []byte("a secret of exactly 32 bytes ...")))(t)
			open := func(ctx context.Context, cc copycat.CopyCat) (*kv.Map[int], error) {
				return kv.Open[int](ctx, cc, "flags", kv.WithKeyring(ring), kv.WithPlacement(copycat.WithReadDelay(delay)))
			}
			got(open(t.Context(), c.Node(0)))(t)
			c.SetLatency(0, 1, 20*time.Millisecond)
			m := got(open(t.Context(), c.Node(node)))(t)
			for i := range writes {
				got(m.Put(t.Context(), "key", i+1))(t)
			}
			c.Isolate(node)
			if _, err := m.Put(within(t, 300*time.Millisecond), "key", -1); err == nil {
				t.Fatal("a write without a quorum has succeeded")
			}
			for _, end := range []func(int){c.Stop, c.Crash} {
				cc := aloneAgain(c, node, end)
				if _, err := kv.Open[int](copycat.AllowStale(within(t, time.Second)), cc, "flags"); !errors.As(err, new(*copycat.KeyError)) {
					t.Errorf("without the keyring: %v", err)
				}
				m = got(open(copycat.AllowStale(within(t, time.Second)), cc))(t)
				if e := got(m.Get(t.Context(), "key", copycat.LocalRead))(t); e.Value != writes {
					t.Errorf("node %d has stored %d of %d writes", node, e.Value, writes)
				}
				if _, err := m.Get(within(t, 5*time.Second), "key"); err == nil {
					t.Error("a linearizable read without a quorum has succeeded")
				}
			}
			c.Heal()
			c.Start(1 - node)
			got(got(open(t.Context(), c.Start(2)))(t).Put(t.Context(), "later", 1))(t)
			time.Sleep(20 * time.Second)
			got(m.Get(t.Context(), "later", copycat.LocalRead))(t)
		}, func(cfg *copycat.Config) { cfg.SnapshotEntries = 10 })
	}
}
