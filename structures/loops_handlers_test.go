package structures_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/queue"
)

// consumer has two items of work, which it handles in order.
type consumer struct {
	consume handlerLoop
	// unfinished returns how many items will be delivered again. A job that has used its attempt does not count.
	unfinished func() int
}

// consumers run on a worker's node, and report through an observer's.
var consumers = map[string]func(t *testing.T, worker, observer copycat.CopyCat) consumer{
	"queue": func(t *testing.T, worker, observer copycat.CopyCat) consumer {
		seen := openQueue(t, observer, queue.WithRetry(queue.Retry{MaxAttempts: 1}))
		rig.Must(seen.Put(t.Context(), "first"))(t)
		rig.Must(seen.Put(t.Context(), "second"))(t)
		q := openQueue(t, worker)
		return consumer{
			consume: func(ctx context.Context, handle func(context.Context) error) error {
				return q.Consume(ctx, 1, func(ctx context.Context, _ job) error { return handle(ctx) })
			},
			unfinished: func() int { return rig.Must(seen.Status(t.Context()))(t).Ready },
		}
	},
	"event log": logConsumer,
	"event log in a term": func(t *testing.T, worker, observer copycat.CopyCat) consumer {
		e, inner := rig.Must(election.Open[int](t.Context(), worker, "e"))(t), logConsumer(t, worker, observer)
		return consumer{
			consume: func(ctx context.Context, handle func(context.Context) error) error {
				return e.Run(ctx, 1, func(ctx context.Context, _ term) error { return inner.consume(ctx, handle) })
			},
			unfinished: inner.unfinished,
		}
	},
}

func logConsumer(t *testing.T, worker, observer copycat.CopyCat) consumer {
	seen := rig.Must(eventlog.Open[int](t.Context(), observer, "l"))(t)
	rig.Must(seen.Append(t.Context(), 1, 2))(t)
	l := rig.Must(eventlog.Open[int](t.Context(), worker, "l"))(t)
	return consumer{
		consume: func(ctx context.Context, handle func(context.Context) error) error {
			return l.Consume(ctx, "c", func(ctx context.Context, _ eventlog.Event[int]) error { return handle(ctx) })
		},
		unfinished: func() int { return 3 - int(rig.Must(seen.Offset(t.Context(), "c"))(t)) },
	}
}

// eachConsumer runs a test with each kind of consumer on node 1.
func eachConsumer(t *testing.T, test func(*testing.T, *virtual.Cluster, consumer)) {
	long.Medium(t)
	for name, open := range consumers {
		t.Run(name, func(t *testing.T) {
			trio(t, func(t *testing.T, c *virtual.Cluster) { test(t, c, open(t, c.Node(1), c.Node(0))) })
		})
	}
}

func TestShutdownGivesAHandlerASecond(t *testing.T) {
	long.Medium(t)
	for name, handler := range map[string]struct {
		needs      time.Duration
		result     error
		unfinished int
	}{
		"finishes":                    {needs: 900 * time.Millisecond, unfinished: 1},
		"fails":                       {needs: 900 * time.Millisecond, result: errors.New("the database is closed"), unfinished: 2},
		"returns nil when it is told": {needs: 1100 * time.Millisecond, unfinished: 2},
	} {
		t.Run(name, func(t *testing.T) {
			eachConsumer(t, func(t *testing.T, c *virtual.Cluster, work consumer) {
				running, wasCancelled := make(chan struct{}), false
				result := start(func() error {
					return work.consume(t.Context(), func(ctx context.Context) error {
						close(running) // panics if the second item is taken
						select {
						case <-ctx.Done():
							wasCancelled = true
						case <-time.After(handler.needs):
						}
						return handler.result
					})
				})
				<-running
				c.Shutdown(1)
				expectClosed(t, result())
				rig.Equal(t, wasCancelled, handler.needs > time.Second)
				rig.Equal(t, work.unfinished(), handler.unfinished)
			})
		})
	}
}

// Programs for release 0.10 rely on these.
func TestShutdownWaitsForASlowHandler(t *testing.T) {
	const slow = 1500 * time.Millisecond
	for name, handler := range map[string]struct {
		run        func(ctx context.Context, cancel func()) error
		unfinished int
	}{
		"it cleans up after its cancellation": {func(ctx context.Context, _ func()) error { <-ctx.Done(); time.Sleep(slow); return ctx.Err() }, 2},
		"it ignores its context":              {func(context.Context, func()) error { time.Sleep(slow); return nil }, 1},
		"it reads only the cause": {func(ctx context.Context, _ func()) error {
			time.Sleep(slow)
			_ = context.Cause(ctx)
			return nil
		}, 2},
		"the program cancels it during Shutdown": {func(ctx context.Context, cancel func()) error {
			time.AfterFunc(10*time.Millisecond, cancel)
			<-ctx.Done()
			return nil
		}, 1},
	} {
		for _, kind := range []string{"queue", "event log"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				long.Medium(t)
				trio(t, func(t *testing.T, c *virtual.Cluster) {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					work, running := consumers[kind](t, c.Node(1), c.Node(0)), make(chan struct{})
					result := start(func() error {
						return work.consume(ctx, func(ctx context.Context) error { close(running); return handler.run(ctx, cancel) })
					})
					<-running
					c.Shutdown(1)
					_ = result() // other tests check the error
					rig.Equal(t, work.unfinished(), handler.unfinished)
				})
			})
		}
	}
}

func TestShortLeaveKeepsItsTimeForTheCleanup(t *testing.T) {
	eachConsumer(t, func(t *testing.T, c *virtual.Cluster, work consumer) {
		running := make(chan struct{})
		result := start(func() error {
			return work.consume(t.Context(), func(ctx context.Context) error {
				close(running)
				<-ctx.Done()
				time.Sleep(1500 * time.Millisecond)
				return ctx.Err()
			})
		})
		<-running
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_ = c.Node(1).Leave(ctx) // the replicas may need longer to move
		c.Shutdown(1)
		expectClosed(t, result())
		rig.Equal(t, work.unfinished(), 2)
	})
}

func TestHandlerKeepsTheCallersDeadlineAndCancellation(t *testing.T) {
	eachConsumer(t, func(t *testing.T, _ *virtual.Cluster, work consumer) {
		deadline := time.Now().Add(time.Hour)
		ctx, cancel := context.WithDeadline(t.Context(), deadline)
		defer cancel()
		err := work.consume(ctx, func(ctx context.Context) error {
			if got, _ := ctx.Deadline(); !got.Equal(deadline) {
				t.Errorf("the handler's deadline is %v, want %v", got, deadline)
			}
			if cancel(); ctx.Err() == nil {
				t.Error("the handler's context has outlasted the caller's")
			}
			return nil
		})
		rig.Is(t, err, context.Canceled)
		rig.Equal(t, work.unfinished(), 1) // the program has asked, so its nil counts
	})
}

func TestLostDeliveryCancelsAHandlerDuringShutdown(t *testing.T) {
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		const timeout = time.Second
		q := openQueue(t, c.Node(0), queue.WithDeliveryTimeout(timeout))
		rig.Must(q.Put(t.Context(), "job"))(t)
		running, took := make(chan struct{}), time.Duration(0)
		result := start(func() error {
			return q.Consume(t.Context(), 1, func(ctx context.Context, _ job) error {
				began := time.Now()
				close(running)
				<-ctx.Done()
				took = time.Since(began)
				return nil
			})
		})
		<-running
		time.Sleep(timeout / 2)
		c.Shutdown(0)
		expectClosed(t, result())
		if took > timeout {
			t.Errorf("the handler was cancelled after %s, want at most %s", took, timeout)
		}
	})
}
