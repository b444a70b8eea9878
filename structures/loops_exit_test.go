package structures_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
)

// eachNodeExit runs a test for each orderly way in which node 1, a distant one, can stop.
func eachNodeExit(t *testing.T, test func(t *testing.T, c *virtual.Cluster, exit func())) {
	long.Medium(t)
	for name, exit := range map[string]func(*testing.T, copycat.CopyCat){
		"Shutdown": func(_ *testing.T, cc copycat.CopyCat) { cc.Shutdown() },
		"Leave":    func(t *testing.T, cc copycat.CopyCat) { rig.Is(t, cc.Leave(t.Context()), nil) },
		"Shutdown during Leave": func(t *testing.T, cc copycat.CopyCat) {
			left := start(func() error { return cc.Leave(t.Context()) })
			time.Sleep(time.Millisecond)
			cc.Shutdown()
			_ = left() // either call may finish first
		},
	} {
		t.Run(name, func(t *testing.T) {
			trio(t, func(t *testing.T, c *virtual.Cluster) {
				c.SetLatency(0, 1, 20*time.Millisecond)
				c.SetLatency(1, 2, 20*time.Millisecond)
				test(t, c, func() { time.Sleep(exitAfter); exit(t, c.Node(1)) })
			})
		})
	}
}

func start(call func() error) (wait func() error) {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return func() error { return <-result }
}

// exitAfter is how long a test's exit function lets the loops run first.
const exitAfter = 3 * time.Second

// windDown is a handler that needs a second to stop.
func windDown(ctx context.Context) {
	<-ctx.Done()
	time.Sleep(time.Second)
}

func expectClosed(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, structures.ErrClosed) || errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want ErrClosed and no cancellation", err)
	}
}

func TestNodeExitSettlesJobs(t *testing.T) {
	eachNodeExit(t, func(t *testing.T, c *virtual.Cluster, exit func()) {
		const jobs = 200
		ctx, producer := t.Context(), openQueue(t, c.Node(0), queue.WithRetry(queue.Retry{MaxAttempts: 1}))
		for _, value := range append([]string{"finishes", "interrupted"}, make([]string, jobs-2)...) {
			rig.Must(producer.Put(ctx, value))(t)
		}
		var finished atomic.Int32
		q := openQueue(t, c.Node(1))
		result := start(func() error {
			return q.Consume(ctx, 4, func(ctx context.Context, d job) error {
				switch d.Value {
				case "finishes":
					time.Sleep(exitAfter)
				case "interrupted":
					windDown(ctx)
					return nil
				}
				finished.Add(1)
				return nil
			})
		})
		exit()
		expectClosed(t, result())
		status := rig.Must(producer.Status(ctx))(t)
		rig.Equal(t, []int{status.Ready, status.InFlight, status.Dead}, []int{jobs - int(finished.Load()), 0, 0})
		rig.Equal(t, status.Ready > 1, true) // two workers were still taking
	})
}

func TestNodeExitStoresTheOffsetBeforeTheTermEnds(t *testing.T) {
	eachNodeExit(t, func(t *testing.T, c *virtual.Cluster, exit func()) {
		ctx := t.Context()
		seen, l := rig.Must(eventlog.Open[int](ctx, c.Node(0), "l"))(t), rig.Must(eventlog.Open[int](ctx, c.Node(1), "l"))(t)
		rival, e := rig.Must(election.Open[int](ctx, c.Node(0), "e"))(t), rig.Must(election.Open[int](ctx, c.Node(1), "e"))(t)
		rig.Must(seen.Append(ctx, 1, 2))(t)
		result := start(func() error {
			return e.Run(ctx, 1, func(ctx context.Context, _ term) error {
				return l.Consume(ctx, "c", func(context.Context, eventlog.Event[int]) error { time.Sleep(time.Second + exitAfter); return nil })
			})
		})
		time.Sleep(time.Second)
		resumesAt := rig.Go(func() (uint64, error) {
			if _, err := rival.Campaign(ctx, 0); err != nil {
				return 0, err
			}
			return seen.Offset(ctx, "c")
		})
		exit()
		expectClosed(t, result())
		rig.Equal(t, rig.Must(resumesAt())(t), 2)
	})
}

func TestNodeExitLeavesALeaseItsTTL(t *testing.T) {
	eachNodeExit(t, func(t *testing.T, c *virtual.Cluster, exit func()) {
		ctx := t.Context()
		seen, m := rig.Must(kv.Open[int](ctx, c.Node(0), "m"))(t), rig.Must(kv.Open[int](ctx, c.Node(1), "m"))(t)
		lease := rig.Must(m.Grant(ctx, time.Minute))(t)
		rig.Must(m.Put(ctx, "k", 1, kv.WithLease(lease.ID())))(t)
		result := start(func() error { return lease.KeepAlive(ctx) })
		exit()
		expectClosed(t, result())
		rig.Must(seen.Get(ctx, "k"))(t)
		time.Sleep(time.Minute + time.Second)
		rig.Is(t, rig.Err(seen.Get(ctx, "k")), kv.ErrNotFound)
	})
}

func TestKeepAliveEndsBeforeItsLeaseInASlowShutdown(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc := t.Context(), c.Node(1)
		seen, m := rig.Must(kv.Open[int](ctx, c.Node(0), "m"))(t), rig.Must(kv.Open[int](ctx, cc, "m"))(t)
		slow := handlerLoops["election"](t, cc)
		lease := rig.Must(m.Grant(ctx, time.Second))(t)
		stopped := start(func() error {
			return slow(ctx, func(context.Context) error { time.Sleep(3 * time.Second); cc.Shutdown(); return nil })
		})
		expectClosed(t, lease.KeepAlive(ctx))
		rig.Must(seen.Lease(lease.ID()).Status(ctx))(t)
		expectClosed(t, stopped())
	})
}

// handlerLoop runs a loop that has one item of work.
type handlerLoop func(ctx context.Context, handle func(context.Context) error) error

var handlerLoops = map[string]func(*testing.T, copycat.CopyCat) handlerLoop{
	"queue": func(t *testing.T, cc copycat.CopyCat) handlerLoop {
		q := openQueue(t, cc)
		rig.Must(q.Put(t.Context(), "job"))(t)
		return func(ctx context.Context, handle func(context.Context) error) error {
			return q.Consume(ctx, 2, func(ctx context.Context, _ job) error { return handle(ctx) })
		}
	},
	"event log": func(t *testing.T, cc copycat.CopyCat) handlerLoop {
		l := rig.Must(eventlog.Open[int](t.Context(), cc, "l"))(t)
		rig.Must(l.Append(t.Context(), 1))(t)
		return func(ctx context.Context, handle func(context.Context) error) error {
			return l.Consume(ctx, "c", func(ctx context.Context, _ eventlog.Event[int]) error { return handle(ctx) })
		}
	},
	"election": func(t *testing.T, cc copycat.CopyCat) handlerLoop {
		e := rig.Must(election.Open[int](t.Context(), cc, "e"))(t)
		return func(ctx context.Context, handle func(context.Context) error) error {
			return e.Run(ctx, 1, func(ctx context.Context, _ term) error { return handle(ctx) })
		}
	},
}

func TestShutdownInsideAHandler(t *testing.T) {
	errOwn := errors.New("the handler's own error")
	for name, open := range handlerLoops {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				cc := c.Node(0)
				loop := open(t, cc)
				handle := func(context.Context) error { cc.Shutdown(); return errOwn }
				c.Within(4*time.Second, "the loop", func() {
					err := loop(t.Context(), handle)
					expectClosed(t, err)
					rig.Equal(t, errors.Is(err, errOwn), name != "queue") // a queue never returns a handler's error
					expectClosed(t, loop(t.Context(), handle))
				})
			})
		})
	}
}

// A program may restart a loop that returns while its context is live, or treat that as fatal.
func TestShutdownEndsAKeepersContextBeforeItsLoops(t *testing.T) {
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		var results []func() error
		rig.Must(copycat.KeepOpen(t.Context(), c.Node(0), func(ctx context.Context, cc copycat.CopyCat) (bool, error) {
			for _, open := range handlerLoops {
				loop, cleanup := open(t, cc), time.Duration(len(results))*100*time.Millisecond
				results = append(results, start(func() error {
					err := loop(ctx, func(ctx context.Context) error { <-ctx.Done(); time.Sleep(cleanup); return nil })
					if ctx.Err() == nil {
						t.Errorf("a loop has returned before its context ended: %v", err)
					}
					return err
				}))
			}
			return true, nil
		}))(t)
		time.Sleep(time.Second)
		c.Within(2*time.Second, "Shutdown", func() { c.Shutdown(0) }) // the handlers use their uncancelled second
		for _, result := range results {
			rig.Is(t, result(), context.Canceled)
		}
	})
}

func TestLoopsRunAgainAfterAFailedLeave(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc := t.Context(), c.Node(1)
		loop := handlerLoops["election"](t, cc)
		result := start(func() error { return loop(ctx, func(ctx context.Context) error { windDown(ctx); return nil }) })
		time.Sleep(time.Second)
		rig.Is(t, cc.Leave(ended()), context.Canceled)
		expectClosed(t, result())
		rig.Is(t, handlerLoops["election"](t, cc)(ctx, context.Context.Err), nil)
	})
}

func TestShutdownDoesNotWaitForLoopsWithoutQuorum(t *testing.T) {
	long.Medium(t)
	for name, outage := range map[string]struct {
		begin func(*virtual.Cluster)
		limit time.Duration
	}{
		// Up to two seconds to notice a new outage, and two for the end of the sessions, as without loops.
		"just isolated": {func(c *virtual.Cluster) { c.Isolate(1) }, 4500 * time.Millisecond},
		"last node":     {func(c *virtual.Cluster) { c.Shutdown(0); c.Shutdown(2); time.Sleep(3 * time.Second) }, 2500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			trio(t, func(t *testing.T, c *virtual.Cluster) {
				var results []func() error
				for _, open := range handlerLoops {
					loop := open(t, c.Node(1))
					results = append(results, start(func() error {
						return loop(t.Context(), func(ctx context.Context) error { <-ctx.Done(); return nil })
					}))
				}
				time.Sleep(3 * time.Second)
				outage.begin(c)
				c.Within(outage.limit, "Shutdown", func() { c.Shutdown(1) })
				for _, result := range results {
					expectClosed(t, result())
				}
			})
		})
	}
}

func TestShutdownSettlesJobsAcrossAnElection(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		var queues []*queue.Queue[string]
		for i := range c.Len() {
			queues = append(queues, rig.Must(queue.Open[string](ctx, c.Node(i), "jobs", queue.WithRetry(queue.Retry{MaxAttempts: 1})))(t))
		}
		rig.Must(queues[0].Put(ctx, "finishes"))(t)
		rig.Must(queues[0].Put(ctx, "interrupted"))(t)
		time.Sleep(10 * time.Second)
		leader := slices.IndexFunc(c.Running(), func(p *virtual.Process) bool {
			status, _ := p.Node.DataStructureStatus(copycat.NamedID("jobs"))
			return status.Role == "leader"
		})
		worker, observer := (leader+1)%3, (leader+2)%3
		result := start(func() error {
			return queues[worker].Consume(ctx, 2, func(ctx context.Context, d job) error {
				if d.Value == "interrupted" {
					<-ctx.Done()
					return ctx.Err()
				}
				time.Sleep(1100 * time.Millisecond) // until Shutdown has begun
				return nil
			})
		})
		time.Sleep(time.Second)
		c.Isolate(leader)
		c.Shutdown(worker)
		expectClosed(t, result())
		c.Heal()
		status := rig.Must(queues[observer].Status(ctx))(t)
		rig.Equal(t, []int{status.Ready, status.InFlight, status.Dead}, []int{1, 0, 0})
	})
}
