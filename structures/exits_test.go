package structures_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
)

// trio runs a test on three nodes in virtual time.
func trio(t *testing.T, test func(*testing.T, *virtual.Cluster)) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 3}, test)
}

func ended() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func openQueue(t *testing.T, cc copycat.CopyCat, opts ...queue.Option) *queue.Queue[string] {
	return rig.Must(queue.Open[string](t.Context(), cc, "jobs", opts...))(t)
}

// exits are the orderly ways in which a program on node 1 ends with a handle.
var exits = map[string]func(t *testing.T, c *virtual.Cluster, closeHandle func(context.Context) error){
	"Close": func(t *testing.T, _ *virtual.Cluster, closeHandle func(context.Context) error) {
		rig.Is(t, closeHandle(t.Context()), nil)
	},
	"Shutdown": func(_ *testing.T, c *virtual.Cluster, _ func(context.Context) error) { c.Shutdown(1) },
	"Close with an ended context, and Shutdown": func(_ *testing.T, c *virtual.Cluster, closeHandle func(context.Context) error) {
		_ = closeHandle(ended()) // it continues in the background
		c.Shutdown(1)
	},
	"Leave": func(t *testing.T, c *virtual.Cluster, _ func(context.Context) error) {
		rig.Is(t, c.Node(1).Leave(t.Context()), nil)
	},
}

// Only the job that is still held uses its one attempt.
func TestExitCommitsPromisedReleases(t *testing.T) {
	long.Medium(t)
	for name, exit := range exits {
		for _, delay := range []time.Duration{0, 2 * time.Second} {
			t.Run(fmt.Sprint(name, ", read delay ", delay), func(t *testing.T) {
				trio(t, func(t *testing.T, c *virtual.Cluster) {
					ctx := t.Context()
					producer := openQueue(t, c.Node(0), queue.WithRetry(queue.Retry{MaxAttempts: 1}), queue.WithPlacement(copycat.WithReadDelay(delay)))
					worker := openQueue(t, c.Node(1))
					jobs := map[string]*queue.Delivery[string]{}
					for _, job := range []string{"finished", "released", "held"} {
						rig.Must(producer.Put(ctx, job))(t)
						jobs[job] = rig.Must(worker.Take(ctx))(t)
					}
					rig.Must(producer.Put(ctx, "being taken"))(t)
					c.SetLatency(0, 1, 20*time.Millisecond)
					c.SetLatency(1, 2, 20*time.Millisecond)
					running, signal := context.WithCancel(ctx)
					taking := rig.Go(func() (*queue.Delivery[string], error) { return worker.TryTake(running) })
					time.Sleep(10 * time.Millisecond)

					signal()
					rig.Is(t, jobs["finished"].Ack(running), structures.ErrOutcomeUnknown)
					rig.Is(t, jobs["released"].Release(running), structures.ErrOutcomeUnknown)
					exit(t, c, worker.Close)
					rig.Equal(t, rig.Err(taking()) != nil, true)

					time.Sleep(delay)
					status := rig.Must(producer.Status(ctx))(t)
					rig.Equal(t, []int{status.Ready, status.InFlight, status.Dead}, []int{2, 0, 1})
					for _, want := range []string{"released", "being taken"} {
						job := rig.Must(producer.TryTake(ctx))(t)
						rig.Equal(t, fmt.Sprint(job.Value, job.Attempt), want+"1")
					}
				})
			})
		}
	}
}

func TestExitWithoutQuorumIsBounded(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, ttl := t.Context(), queue.WithTTL(time.Minute)
		producer, closed, left := openQueue(t, c.Node(0)), openQueue(t, c.Node(1), ttl), openQueue(t, c.Node(1), ttl)
		rig.Must(producer.Put(ctx, "a"))(t)
		job := rig.Must(closed.Take(ctx))(t)
		heal := c.Isolate(1)
		rig.Is(t, job.Ack(ended()), structures.ErrOutcomeUnknown)
		c.Within(15*time.Second, "Close", func() {
			err := closed.Close(ctx)
			rig.Equal(t, errors.Is(err, structures.ErrOutcomeUnknown) && errors.Is(err, copycat.ErrNoQuorum), true)
		})
		time.Sleep(2 * time.Second)
		rig.Is(t, rig.Err(closed.TryPut(ctx, "late")), structures.ErrClosed)
		heal()
		time.Sleep(10 * time.Second)
		status := rig.Must(producer.Status(ctx))(t)
		rig.Equal(t, status.Ready+status.InFlight, 0) // the acknowledgement has outlived Close

		rig.Must(producer.Put(ctx, "b"))(t)
		job = rig.Must(left.Take(ctx))(t)
		c.Isolate(1)
		rig.Is(t, job.Ack(ended()), structures.ErrOutcomeUnknown)
		c.Within(10*time.Second, "Shutdown", func() { c.Shutdown(1) })
	})
}

// The observers are on the leader's node, which sees each end first.
func TestOwnersLearnOfTheirExitFirst(t *testing.T) {
	long.Medium(t)
	type owner struct {
		done  <-chan struct{}
		close func(context.Context) error
	}
	for name, exit := range exits {
		t.Run(name, func(t *testing.T) {
			trio(t, func(t *testing.T, c *virtual.Cluster) {
				ctx, own, other := t.Context(), c.Node(1), c.Node(0)
				c.SetLatency(0, 1, 20*time.Millisecond) // an owner that waits for a commit hears of it too late
				c.SetLatency(1, 2, 20*time.Millisecond)
				var owners []owner
				var observers []func() (bool, error)
				observe := func(o owner, awaitEnd func() error) {
					owners = append(owners, o)
					observers = append(observers, rig.Go(func() (bool, error) {
						err := awaitEnd()
						select {
						case <-o.done:
							return true, err
						default:
							return false, err
						}
					}))
				}

				seen := rig.Must(kv.Open[int](ctx, other, "map"))(t)
				m := rig.Must(kv.Open[int](ctx, own, "map", kv.WithSessionTTL(time.Minute)))(t)
				put := rig.Must(m.Put(ctx, "k", 1, kv.WithSession()))(t)
				next := rig.Pull(t, seen.Watch(ctx, kv.Key("k"), put.Revision+1))
				observe(owner{rig.Must(m.Session(ctx))(t).Done(), m.Close}, func() error { return rig.Err(next()) })

				waiter, l := rig.Must(lock.Open(ctx, other, "lock"))(t), rig.Must(lock.Open(ctx, own, "lock"))(t)
				observe(owner{rig.Must(l.Lock(ctx))(t).Done(), l.Close}, func() error { return rig.Err(waiter.Lock(ctx)) })

				rival, e := rig.Must(election.Open[int](ctx, other, "election"))(t), rig.Must(election.Open[int](ctx, own, "election"))(t)
				observe(owner{rig.Must(e.Campaign(ctx, 1))(t).Done(), e.Close}, func() error { return rig.Err(rival.Campaign(ctx, 2)) })

				watcher, g := rig.Must(group.Open[int](ctx, other, "group"))(t), rig.Must(group.Open[int](ctx, own, "group"))(t)
				member := rig.Must(g.Join(ctx, "m", 1))(t)
				events := rig.Pull(t, watcher.Watch(ctx))
				rig.Must(events())(t)
				observe(owner{member.Done(), g.Close}, func() error { return rig.Err(events()) })

				successor, q := openQueue(t, other), openQueue(t, own)
				rig.Must(q.Put(ctx, "job"))(t)
				observe(owner{rig.Must(q.Take(ctx))(t).Done(), q.Close}, func() error { return rig.Err(successor.Take(ctx)) })

				began := time.Now()
				exit(t, c, func(ctx context.Context) (err error) {
					for _, o := range owners {
						err = errors.Join(err, o.close(ctx))
					}
					return err
				})
				for i, observer := range observers {
					if !rig.Must(observer())(t) {
						t.Errorf("the end of lease %d was visible before its owner knew", i)
					}
				}
				rig.Equal(t, name == "Leave" || time.Since(began) < 5*time.Second, true) // no TTL has run out
			})
		})
	}
}

// Without a TTL, Shutdown alone leaves the session to the restarted node.
func TestShutdownFinishesTheCloseOfAMap(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		seen, m := rig.Must(kv.Open[int](ctx, c.Node(0), "map"))(t), rig.Must(kv.Open[int](ctx, c.Node(1), "map"))(t)
		rig.Must(m.Put(ctx, "k", 1, kv.WithSession()))(t)
		rig.Is(t, m.Close(ended()), context.Canceled)
		c.Shutdown(1)
		rig.Is(t, rig.Err(seen.Get(ctx, "k")), kv.ErrNotFound)
	})
}

func TestReleaseUsesNoAttempt(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, q := t.Context(), openQueue(t, c.Node(0))
		rig.Must(q.Put(ctx, "first"))(t)
		rig.Must(q.Put(ctx, "second"))(t)
		rig.Is(t, rig.Must(q.Take(ctx))(t).Nack(ctx), nil)
		for node := range 3 {
			worker := openQueue(t, c.Node(node))
			job := rig.Must(worker.Take(ctx))(t)
			rig.Equal(t, fmt.Sprint(job.Value, job.Attempt), "first2")
			rig.Is(t, job.Release(ctx), nil)
			rig.Is(t, job.Ack(ctx), structures.ErrReleased)
			rig.Is(t, job.Release(ctx), structures.ErrReleased)
			rig.Is(t, worker.Close(ctx), nil)
		}
	})
}

func TestDeliveryTimeoutStartsAfterTheReadDelay(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		const timeout, delay, almost = time.Second, 3 * time.Second, 900 * time.Millisecond
		ctx := t.Context()
		q := openQueue(t, c.Node(0), queue.WithPlacement(copycat.WithReadDelay(delay)), queue.WithDeliveryTimeout(timeout), queue.WithRetry(queue.Retry{MaxAttempts: 2}))
		rig.Must(q.Put(ctx, "job"))(t)
		job := rig.Must(q.Take(ctx))(t)
		rig.Equal(t, job.Attempt, 1)
		for range 2 {
			time.Sleep(almost)
			rig.Is(t, job.Extend(ctx, timeout), nil)
		}
		began := time.Now()
		<-job.Done()
		rig.Is(t, job.Err(), queue.ErrTimeout)
		rig.Equal(t, time.Since(began).Round(timeout/4), timeout)

		job = rig.Must(q.Take(ctx))(t)
		rig.Equal(t, job.Attempt, 2)
		time.Sleep(almost)
		rig.Is(t, job.Ack(ctx), nil)
		status := rig.Must(q.Status(ctx))(t)
		rig.Equal(t, status.Ready+status.InFlight+status.Dead, 0)
	})
}

func TestLateCommitOffsetChangesNothing(t *testing.T) {
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		successor, stale := rig.Must(eventlog.Open[int](ctx, c.Node(0), "log"))(t), rig.Must(eventlog.Open[int](ctx, c.Node(1), "log"))(t)
		rig.Must(stale.Append(ctx, 1, 2, 3))(t)
		time.Sleep(3 * time.Second) // until the log has its three voters
		rig.Is(t, stale.CommitOffset(ctx, "billing", 2), nil)

		heal := c.Isolate(1)
		late := rig.Go(func() (bool, error) { return true, stale.CommitOffset(ctx, "billing", 3) })
		rig.Is(t, successor.CommitOffset(ctx, "billing", 4), nil)
		heal()
		rig.Must(late())(t)
		rig.Equal(t, rig.Must(stale.Offset(ctx, "billing"))(t), 4)

		rig.Is(t, stale.CommitOffset(ctx, "billing", 5), structures.ErrInvalid)
		rig.Is(t, stale.CommitOffset(ctx, "", 1), structures.ErrInvalid)
		rig.Is(t, stale.SetOffset(ctx, "billing", 1), nil)
		rig.Equal(t, rig.Must(successor.Offset(ctx, "billing"))(t), 1)
	})
}
