package queue

import (
	"bytes"
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
)

func TestDefaultBackoff(t *testing.T) {
	for attempts, want := range map[uint64]time.Duration{
		3: 0, 4: 100 * time.Millisecond, 5: 200 * time.Millisecond, 13: 30 * time.Second, 68: 30 * time.Second, math.MaxUint64: 30 * time.Second,
	} {
		rig.Equal(t, defaultRetry.backoff(attempts), want)
		rig.Equal(t, defaultRetry.exhausted(attempts), false)
	}
}

// Each bad item's backoff is over long before the good one's turn.
func TestFailingItemsBlockNothing(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		q := open[int](ctx, t, c.Nodes[0])
		const bad = 5
		for i := range bad + 1 {
			rig.Must(q.Put(ctx, i))(t)
		}
		for i := range bad {
			for attempt := 1; attempt <= 4; attempt++ {
				rig.Is(t, take(ctx, t, q, i, attempt).Nack(ctx), nil)
			}
			c.AdvanceTime(time.Minute)
		}
		rig.Is(t, take(ctx, t, q, bad, 1).Ack(ctx), nil)
		for i := range bad {
			rig.Is(t, take(ctx, t, q, i, 5).Ack(ctx), nil)
		}
	})
}

func TestItemThatKillsItsConsumersBacksOff(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		q := open[string](ctx, t, c.Nodes[0])
		rig.Must(q.Put(ctx, "bad"))(t)
		rig.Must(q.Put(ctx, "good"))(t)
		for attempt := 1; attempt <= 4; attempt++ {
			d := take(ctx, t, q, "bad", attempt)
			c.ExpireSessions(0)
			<-d.Done()
			rig.Eventually(t, func() bool { return rig.Must(q.Status(ctx))(t).InFlight == 0 })
		}
		take(ctx, t, q, "good", 1)
		take(ctx, t, q, "bad", 5)
	})
}

func TestManyUndecodableItemsBlockNothing(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		text, numbers := open[string](ctx, t, c.Nodes[0]), open[int](ctx, t, c.Nodes[0])
		const bad = maxSkipped + 3
		var calls []func() (uint64, error)
		for range bad {
			calls = append(calls, rig.Go(func() (uint64, error) { return text.Put(ctx, "text") }))
		}
		for _, wait := range calls {
			rig.Must(wait())(t)
		}
		rig.Must(numbers.Put(ctx, 1))(t)
		d, err := numbers.Take(ctx)
		for errors.Is(err, structures.ErrDecode) {
			d, err = numbers.Take(ctx)
		}
		rig.Is(t, rig.Must(d, err)(t).Ack(ctx), nil)
		rig.Equal(t, rig.Must(text.Status(ctx))(t).Ready, bad)
	})
}

func TestDelayedPut(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		q := open[string](ctx, t, c.Nodes[0], WithCapacity(3))
		rig.Is(t, rig.Err(q.PutAfter(ctx, "never", math.MaxInt64)), structures.ErrInvalid)
		rig.Must(q.PutAfter(ctx, "c", 2*time.Hour))(t)
		rig.Must(q.TryPutAfter(ctx, "b", time.Hour))(t)
		rig.Is(t, rig.Err(q.TryTake(ctx)), ErrEmpty)
		rig.Must(q.PutAfter(ctx, "a", -time.Hour))(t)
		rig.Is(t, rig.Err(q.TryPutAfter(ctx, "d", time.Hour)), ErrFull)
		rig.Equal(t, rig.Must(q.Status(ctx))(t), Status{Ready: 3, Delayed: 2, Bytes: 3, Capacity: 3, MaxBytes: DefaultMaxBytes})
		c.AdvanceTime(3 * time.Hour)
		for _, want := range []string{"a", "b", "c"} {
			take(ctx, t, q, want, 1)
		}
	})
}

func TestDeadLetters(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		text := open[string](ctx, t, c.Nodes[0], WithRetry(Retry{MaxAttempts: 2}))
		var ids []uint64
		for _, value := range []string{"text", "1", "2"} {
			ids = append(ids, rig.Must(text.Put(ctx, value))(t))
			rig.Is(t, take(ctx, t, text, value, 1).Nack(ctx), nil)
			rig.Is(t, take(ctx, t, text, value, 2).Nack(ctx), nil)
		}
		q := open[int](ctx, t, c.Nodes[0])
		rig.Is(t, rig.Err(q.TryTake(ctx)), ErrEmpty)
		next := rig.Pull(t, q.DeadLetters(ctx))
		unreadable, err := next()
		rig.Is(t, err, structures.ErrDecode)
		rig.Is(t, q.Discard(ctx, unreadable.ID), nil)
		letter := rig.Must(next())(t)
		rig.Equal(t, letter, DeadLetter[int]{ids[1], 1, 2, letter.Time})

		rig.Is(t, q.Requeue(ctx, ids[1], ids[0]), ErrNotDead)
		rig.Equal(t, rig.Must(q.Status(ctx))(t).Dead, 2)
		rig.Is(t, q.Requeue(ctx, ids[2], ids[1]), nil)
		rig.Equal(t, take(ctx, t, q, 2, 1).ID, ids[2])
		rig.Equal(t, take(ctx, t, q, 1, 1).ID, ids[1])
		rig.Is(t, rig.Err(rig.Pull(t, q.DeadLetters(ctx))()), rig.ErrEnded)
	})
}

func TestOpenChangesOnlyTheRetrySettingsThatItNames(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		for _, bad := range []Option{
			WithRetry(Retry{MaxAttempts: -2}), WithRetry(Retry{BackoffAfter: -1}), WithRetry(Retry{MinBackoff: 2, MaxBackoff: 1}),
			WithRetry(Retry{MaxBackoff: math.MaxInt64}), WithDeliveryTimeout(time.Millisecond),
		} {
			rig.Is(t, rig.Err(Open[int](ctx, c.Nodes[0], "q", bad)), structures.ErrInvalid)
		}
		want := defaultRetry
		for _, named := range []Retry{{}, {MaxAttempts: 7}, {MinBackoff: time.Second}, {}, {MaxAttempts: Unlimited}} {
			want = want.with(named)
			rig.Equal(t, rig.Must(open[int](ctx, t, c.Nodes[0], WithRetry(named)).Retry(ctx))(t), want)
		}
		rig.Equal(t, want, Retry{Unlimited, 4, time.Second, 30 * time.Second})
	})
}

func TestWithRetryAcceptsTheStoredSettings(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		stored := rig.Must(open[int](ctx, t, c.Nodes[0], WithRetry(Retry{MinBackoff: time.Minute})).Retry(ctx))(t)
		rig.Equal(t, stored, Retry{Unlimited, 4, time.Minute, time.Minute})
		rig.Equal(t, rig.Must(open[int](ctx, t, c.Nodes[0], WithRetry(stored)).Retry(ctx))(t), stored)
	})
}

func TestDeliveryTimesOutOnItsConsumer(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		q, patient := open[string](ctx, t, c.Nodes[0], WithDeliveryTimeout(2*time.Second)), open[string](ctx, t, c.Nodes[0])
		rig.Must(q.Put(ctx, "extended"))(t)
		rig.Must(q.Put(ctx, "hung"))(t)
		extended := take(ctx, t, q, "extended", 1)
		rig.Is(t, extended.Extend(ctx, 0), structures.ErrInvalid)
		rig.Is(t, extended.Extend(ctx, time.Hour), nil)
		hung := take(ctx, t, q, "hung", 1)

		again := take(ctx, t, patient, "hung", 2)
		rig.Is(t, hung.Err(), ErrTimeout)
		rig.Is(t, hung.Extend(ctx, time.Hour), ErrTimeout)
		rig.Is(t, hung.Ack(ctx), ErrTimeout)
		rig.Is(t, again.Extend(ctx, time.Nanosecond), nil)
		rig.Is(t, errors.Join(again.Ack(ctx), extended.Ack(ctx)), nil)
	})
}

// Log time runs ahead of the consumer's clock, as it does while the consumer is paused.
func TestDeliveryTimesOutInTheQueue(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		q := open[string](ctx, t, c.Nodes[0], WithDeliveryTimeout(time.Hour))
		rig.Must(q.Put(ctx, "a"))(t)
		first := take(ctx, t, q, "a", 1)
		c.AdvanceTime(2 * time.Hour)
		second := take(ctx, t, q, "a", 2)
		rig.Is(t, first.Ack(ctx), ErrTimeout)

		rig.Is(t, second.Extend(ctx, 3*time.Hour), nil)
		c.AdvanceTime(2 * time.Hour)
		rig.Is(t, rig.Err(q.TryTake(ctx)), ErrEmpty)
		c.AdvanceTime(2 * time.Hour)
		take(ctx, t, q, "a", 3)
		rig.Is(t, second.Extend(ctx, time.Hour), ErrTimeout)
		<-second.Done()
	})
}

func TestRestoreKeepsDelaysAndDeadLetters(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		retry := Retry{MaxAttempts: 1}
		q := open[string](ctx, t, c.Nodes[0], WithRetry(retry), WithDeliveryTimeout(time.Hour))
		id := rig.Must(q.Put(ctx, "dead"))(t)
		rig.Is(t, take(ctx, t, q, "dead", 1).Nack(ctx), nil)
		rig.Must(q.PutAfter(ctx, "delayed", time.Hour))(t)
		var backup bytes.Buffer
		rig.Must(copycat.Backup(ctx, c.Nodes[0], &backup, copycat.BackupOptions{}))(t)
		rig.Must(copycat.RestoreStructure(ctx, c.Nodes[0], &backup, copycat.NamedID("copy"), copycat.RestoreOptions{}))(t)

		restored := rig.Must(Open[string](ctx, c.Nodes[0], "copy"))(t)
		rig.Equal(t, rig.Must(restored.Status(ctx))(t), rig.Must(q.Status(ctx))(t))
		rig.Equal(t, rig.Must(restored.Retry(ctx))(t), defaultRetry.with(retry))
		rig.Must(restored.Put(ctx, "new"))(t)
		rig.Is(t, restored.Requeue(ctx, id), nil)
		c.AdvanceTime(2 * time.Hour)
		for _, want := range []string{"new", "dead", "delayed"} {
			take(ctx, t, restored, want, 1)
		}
	})
}
