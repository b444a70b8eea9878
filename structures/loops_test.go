package structures_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
)

type (
	job  = *queue.Delivery[string]
	term = *election.Leadership[int]
)

// background starts a loop, and returns a function that cancels it and waits for its error.
func background(t *testing.T, loop func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- loop(ctx) }()
	return func() error { cancel(); return <-result }
}

func TestContextsEndWithTheirLeases(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		cc := c.Nodes[0]
		l, q := rig.Must(lock.Open(ctx, cc, "lock"))(t), openQueue(t, cc, queue.WithDeliveryTimeout(time.Second))
		released := rig.Must(l.Lock(ctx))(t)
		rig.Is(t, released.Unlock(ctx), nil)
		rig.Is(t, context.Cause(released.Context()), structures.ErrReleased)
		rig.Must(q.Put(ctx, "job"))(t)
		slow := rig.Must(q.Take(ctx))(t).Context()
		<-slow.Done()
		rig.Is(t, context.Cause(slow), queue.ErrTimeout)

		contexts := []context.Context{
			rig.Must(l.Lock(ctx))(t).Context(),
			rig.Must(rig.Must(election.Open[int](ctx, cc, "election"))(t).Campaign(ctx, 1))(t).Context(),
			rig.Must(rig.Must(group.Open[int](ctx, cc, "group"))(t).Join(ctx, "m", 1))(t).Context(),
			rig.Must(q.Take(ctx))(t).Context(),
		}
		child, cancel := context.WithCancel(contexts[0])
		defer cancel()
		for _, work := range contexts {
			rig.Is(t, work.Err(), nil)
		}
		c.ExpireSessions(0)
		for _, work := range append(contexts, child) {
			rig.Is(t, work.Err(), context.Canceled)
			rig.Is(t, context.Cause(work), structures.ErrSessionLost)
		}
	})
}

func TestRunLeadsAgainAfterALoss(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, ttl := t.Context(), election.WithTTL(3*time.Second)
		rival, e := rig.Must(election.Open[int](ctx, c.Node(0), "e", ttl))(t), rig.Must(election.Open[int](ctx, c.Node(1), "e", ttl))(t)
		errDone := errors.New("done")
		rig.Is(t, e.Run(ctx, 1, nil), structures.ErrInvalid)
		rig.Is(t, e.Run(ctx, 1, func(context.Context, term) error { return errDone }), errDone)
		rig.Is(t, rig.Err(rival.Leader(ctx)), election.ErrNoLeader)

		terms := make(chan context.Context)
		var working atomic.Bool
		run := func(ctx context.Context) error {
			return e.Run(ctx, 1, func(ctx context.Context, _ term) error {
				working.Store(true)
				defer working.Store(false)
				terms <- ctx
				<-ctx.Done()
				time.Sleep(time.Second) // it cleans up
				return errDone
			})
		}
		stop := background(t, run)
		first := <-terms
		heal := c.Isolate(1)
		interim := rig.Must(rival.Campaign(ctx, 0))(t)
		rig.Is(t, context.Cause(first), structures.ErrSessionLost)
		heal()
		rig.Is(t, interim.Resign(ctx), nil)
		rig.Is(t, (<-terms).Err(), nil)

		stopped := rig.Go(func() (bool, error) { return true, stop() })
		interim = rig.Must(rival.Campaign(ctx, 0))(t)
		rig.Equal(t, working.Load(), false)
		rig.Is(t, rig.Err(stopped()), context.Canceled)
		rig.Is(t, interim.Resign(ctx), nil)

		stop = background(t, run)
		<-terms
		c.Isolate(1)
		c.Within(5*time.Second, "Run without a quorum", func() { rig.Is(t, stop(), context.Canceled) })
	})
}

// messages collects what a node logs at level WARN.
type messages chan string

func (m messages) Write(line []byte) (int, error) {
	select {
	case m <- string(line):
	default:
	}
	return len(line), nil
}

func TestConsume(t *testing.T) {
	logged := make(messages, 100)
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		q := openQueue(t, c.Nodes[0], queue.WithRetry(queue.Retry{MaxAttempts: 1}))
		var running atomic.Int32
		handle := func(ctx context.Context, d job) error {
			running.Add(1)
			defer running.Add(-1)
			switch d.Value {
			case "fails":
				return errors.New("no such image")
			case "panics":
				var missing job
				return missing.Err()
			case "exits":
				runtime.Goexit()
			case "settles":
				return d.Ack(ctx) // its context ends with that
			case "interrupted":
				<-ctx.Done()
				return ctx.Err()
			case "finishes":
				<-ctx.Done()
				time.Sleep(time.Second)
			}
			return nil
		}
		rig.Is(t, q.Consume(ctx, 0, handle), structures.ErrInvalid)
		rig.Is(t, q.Consume(ctx, 1, nil), structures.ErrInvalid)
		for value := range strings.FieldsSeq("succeeds fails panics exits settles interrupted finishes waits") {
			rig.Must(q.Put(ctx, value))(t)
		}
		stop := background(t, func(ctx context.Context) error { return q.Consume(ctx, 2, handle) })
		time.Sleep(time.Second)
		rig.Equal(t, running.Load(), 2)
		rig.Is(t, stop(), context.Canceled)
		rig.Equal(t, running.Load(), 0)

		status := rig.Must(q.Status(ctx))(t)
		rig.Equal(t, []int{status.Ready, status.InFlight, status.Dead}, []int{2, 0, 3})
		again := rig.Must(q.Take(ctx))(t)
		rig.Equal(t, fmt.Sprint(again.Value, again.Attempt), "interrupted1")

		// The remaining item is no number. It is passed over, and Close ends the loop.
		numbers := rig.Must(queue.Open[int](ctx, c.Nodes[0], "jobs"))(t)
		rig.Must(numbers.Put(ctx, 7))(t)
		rig.Is(t, numbers.Consume(ctx, 1, func(_ context.Context, d *queue.Delivery[int]) error {
			rig.Equal(t, d.Value, 7)
			return numbers.Close(ctx)
		}), structures.ErrClosed)

		var log string
		for len(logged) > 0 {
			log += <-logged
		}
		for _, want := range []string{"no such image", "nil pointer", "queue=jobs", "cannot decode"} {
			if !strings.Contains(log, want) {
				t.Errorf("%q is not in the log:\n%s", want, log)
			}
		}
	}, func(cfg *copycat.Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
}

func TestConsumeEndsWithoutAQuorum(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, producer, q := t.Context(), openQueue(t, c.Node(0)), openQueue(t, c.Node(1), queue.WithTTL(time.Minute))
		rig.Must(producer.Put(ctx, "job"))(t)
		stop := background(t, func(ctx context.Context) error {
			return q.Consume(ctx, 2, func(ctx context.Context, _ job) error { <-ctx.Done(); return nil })
		})
		time.Sleep(time.Second)
		heal := c.Isolate(1)
		c.Within(4*time.Second, "Consume", func() { rig.Is(t, stop(), context.Canceled) })
		heal()
		time.Sleep(10 * time.Second)
		status := rig.Must(producer.Status(ctx))(t)
		rig.Equal(t, status.Ready+status.InFlight, 0)
	})
}

func TestPutOnce(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		cc := c.Nodes[0]
		rig.Is(t, rig.Err(queue.Open[string](ctx, cc, "jobs", queue.WithDeduplicationWindow(-1))), structures.ErrInvalid)
		q := openQueue(t, cc, queue.WithCapacity(1), queue.WithDeduplicationWindow(time.Hour), queue.WithRetry(queue.Retry{MaxAttempts: 1}))
		rig.Is(t, rig.Err(q.PutOnce(ctx, "", "job")), structures.ErrInvalid)
		rig.Is(t, rig.Err(q.PutOnce(ctx, strings.Repeat("k", structures.MaxKeyBytes+1), "job")), structures.ErrTooLarge)
		put := func(key string) uint64 { return rig.Must(q.PutOnce(ctx, key, key))(t) }

		// A key counts while its item is in the queue, which is full, and even as a dead letter.
		a := put("a")
		blocked := rig.Go(func() (uint64, error) { return q.PutOnce(ctx, "b", "b") })
		time.Sleep(time.Second)
		rig.Equal(t, put("a"), a)
		rig.Is(t, rig.Must(q.Take(ctx))(t).Nack(ctx), nil)
		c.AdvanceTime(2 * time.Hour)
		rig.Equal(t, put("a"), a)
		rig.Is(t, q.Discard(ctx, a), nil)

		// Afterwards it counts for the rest of its window, also in a restored copy.
		b := rig.Must(blocked())(t)
		rig.Is(t, rig.Must(q.Take(ctx))(t).Ack(ctx), nil)
		c.AdvanceTime(59 * time.Minute)
		var backup bytes.Buffer
		rig.Must(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{}))(t)
		rig.Must(copycat.RestoreStructure(ctx, cc, &backup, copycat.NamedID("copy"), copycat.RestoreOptions{}))(t)
		rig.Equal(t, rig.Must(rig.Must(queue.Open[string](ctx, cc, "copy"))(t).PutOnce(ctx, "b", "b"))(t), b)
		rig.Equal(t, put("b"), b)
		rig.Is(t, rig.Err(q.TryTake(ctx)), queue.ErrEmpty)
		c.AdvanceTime(time.Minute)
		for _, key := range []string{"a", "b"} {
			rig.Equal(t, put(key) > b, true)
			rig.Is(t, rig.Must(q.Take(ctx))(t).Ack(ctx), nil)
		}
	})
}
