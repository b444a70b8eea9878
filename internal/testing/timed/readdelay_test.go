//go:build system

package timed_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const readDelay = 250 * time.Millisecond

// wan puts the voters 30, 70 and 100 ms apart, and the leader on node 0.
func (c *cluster) wan() {
	c.Net.SetDelay(func(from, to id.Node) time.Duration {
		if a, b := c.index(from), c.index(to); a != b && max(a, b) < 3 {
			return []time.Duration{1: 15, 2: 50, 3: 35}[a+b] * time.Millisecond
		}
		return 0
	})
	_, err := c.Nodes[0].Host.Alter(c.ctx(), c.structure, api.OptionsChange{
		Options: api.Options{PreferredDataCenter: "dc1"}, Fields: []api.Option{api.OptionPreferredDataCenter},
	})
	c.must(err)
	c.Wait(time.Minute, "the leader on node 0", func() bool { return c.status(0).IsLeader })
}

func (c *cluster) tryDelay(node int, d time.Duration) error {
	change := api.OptionsChange{Options: api.Options{ReadDelay: d}, Fields: []api.Option{api.OptionReadDelay}}
	_, err := c.Nodes[node].Host.Alter(c.ctx(), c.structure, change)
	return err
}

// delayed sets a delay across a WAN, and subscribes on each voter.
func (c *cluster) delayed(d time.Duration) (all []client) {
	c.wan()
	c.must(c.tryDelay(0, d))
	for node := range 3 {
		all = append(all, c.subscribe(node, 0))
	}
	time.Sleep(d + time.Second)
	return all
}

func took(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// warm reads until reads are local.
func (k client) warm() {
	k.c.t.Helper()
	k.c.Wait(time.Minute, "a local read", func() bool { return took(func() { k.read() }) == 0 })
}

// every calls f in the background until the returned function is called.
func every(period time.Duration, f func()) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for ; !stopped.Load(); time.Sleep(period) {
			f()
		}
	})
	return func() { stopped.Store(true); running.Wait() }
}

// checkReads reads on all clients, and fails the test if one misses a change that anybody had seen before.
func (c *cluster) checkReads(all []client) (stop func()) {
	var stops []func()
	for i, k := range all {
		stops = append(stops, every(7*time.Millisecond, func() {
			var seen uint64
			for _, other := range all {
				seen = max(seen, other.State().Changes)
			}
			ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Millisecond) // a slow read must not hide a stale one
			defer cancel()
			if k.ReadBarrier(ctx) == nil && k.State().Changes < seen {
				c.t.Errorf("reader %d misses change %d", i, seen)
			}
		}))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

func TestReadDelayMakesReadsLocal(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		all := c.delayed(0)
		var plain []time.Duration
		for _, k := range all {
			plain = append(plain, took(func() { k.after(0) }))
		}
		c.must(c.tryDelay(2, readDelay))
		time.Sleep(time.Second)
		for i, k := range all {
			k.warm()
			var slowest time.Duration
			_, remote := c.Nodes[i].Host.ReadCounts()
			stop := every(time.Millisecond, func() { slowest = max(slowest, took(func() { k.read() })) })
			for j, writer := range all {
				if write := took(func() { writer.after(0) }); write < readDelay || write > plain[j]+readDelay+readDelay/50 {
					t.Errorf("a write on node %d took %s, and %s without a delay", j, write, plain[j])
				}
			}
			stop()
			if _, now := c.Nodes[i].Host.ReadCounts(); now != remote || slowest > 100*time.Millisecond+readDelay/8+readDelay*2/13+5*time.Millisecond {
				t.Errorf("node %d: %d round trips, and the slowest read took %s", i, now-remote, slowest)
			}
		}
		c.Wait(10*time.Second, "quiescence without readers", c.isQuiesced)
		if late := took(func() { all[2].read() }); late < 100*time.Millisecond {
			t.Errorf("the first read after a pause took %s", late)
		}
	})
}

func TestReadDelayKeepsPipelinesFull(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.delayed(readDelay)[2]
		elapsed := took(func() {
			for range 200 {
				c.must(k.Send(c.ctx(), timed.After(0)))
				time.Sleep(time.Millisecond)
			}
			k.after(0)
		})
		if elapsed > 200*time.Millisecond+readDelay+150*time.Millisecond || k.State().Changes != 201 {
			t.Errorf("%d changes took %s", k.State().Changes, elapsed)
		}
	})
}

func TestCutOffReaderIsNeverStale(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		all := c.delayed(readDelay)
		defer c.checkReads(all)()
		// The reader is cut off just as the delay changes, so it keeps a result of the old delay.
		for _, change := range [][2]time.Duration{{readDelay, readDelay}, {2 * time.Second, 0}, {2 * time.Second, readDelay}, {readDelay, 2 * time.Second}} {
			c.must(c.tryDelay(0, change[0]))
			time.Sleep(3 * time.Second)
			all[2].warm()
			c.isolate(2)
			c.must(c.tryDelay(0, change[1]))
			if write := took(func() { all[0].after(0) }); write > max(change[0], change[1])+50*time.Millisecond {
				t.Errorf("%v: a silent reader made a write take %s", change, write)
			}
			time.Sleep(100 * time.Millisecond)
			c.Net.Heal()
		}
	})
}

func TestRestartedReplicaWaitsOutTheDelay(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		all := c.delayed(2 * time.Second)
		for range 25 {
			c.must(all[0].Send(c.ctx(), timed.After(0)))
		}
		c.Wait(time.Minute, "a snapshot", func() bool { return c.status(1).Snapshot.Commits > 0 })
		c.must(all[0].Send(c.ctx(), timed.After(0)))
		sent := time.Now()
		time.Sleep(200 * time.Millisecond)
		c.Nodes[1].Crash(1)
		c.Nodes[1].Start()
		k := c.subscribe(1, 0)
		c.Wait(time.Minute, "the change", func() bool { return k.State().Changes == 26 })
		if age := time.Since(sent); age < 2*time.Second || k.Restores() != 1 {
			t.Errorf("the change was visible after %s, with %d restores", age, k.Restores())
		}
	})
}

func TestReadDelayGatesEveryPath(t *testing.T) {
	const delay = time.Second
	paths := map[string]func(c *cluster, k client) (reveal func()){
		"channel": func(c *cluster, _ client) func() {
			sub, err := c.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: c.structure, Provider: func() ([]byte, error) { return nil, nil }})
			c.must(err)
			return func() {
				for <-sub.Commits() == nil {
					_, err := sub.Consume()
					c.must(err)
				}
			}
		},
		"export": func(c *cluster, _ client) func() {
			return func() {
				x, err := c.Nodes[1].Host.Export(c.ctx(), c.status(0).Group, nil, nil)
				c.must(err)
				_, err = io.Copy(io.Discard, x)
				c.must(errors.Join(err, x.Close()))
			}
		},
		"tail": func(c *cluster, _ client) func() {
			return func() {
				_, err := c.Nodes[1].Host.Tail(c.ctx(), c.status(0).Group, 0, 1<<20)
				c.must(err)
			}
		},
		"unsubscribe": func(c *cluster, k client) func() { return func() { c.must(k.Unsubscribe(c.ctx())) } },
		"shutdown":    func(c *cluster, _ client) func() { return c.Nodes[0].Stop },
	}
	for name, prepare := range paths {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				k := c.delayed(delay)[0]
				reveal := prepare(c, k)
				time.Sleep(2 * delay)
				age := took(func() {
					c.must(k.Send(c.ctx(), timed.After(0)))
					time.Sleep(100 * time.Millisecond)
					reveal()
				})
				if age < delay || age > 3*delay {
					t.Errorf("the change was revealed after %s", age)
				}
			})
		})
	}
}

func TestReadSettlesAbandonedProposalsDespiteItsCache(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.delayed(readDelay)[1]
		for i, patience := range []time.Duration{5 * time.Millisecond, 100 * time.Millisecond} { // in flight, and committed
			k.warm()
			ctx, cancel := context.WithTimeout(c.ctx(), patience)
			_, err := k.ProposeAndWait(ctx, timed.After(0))
			cancel()
			if seen := k.read().Changes; !errors.Is(err, api.ErrOutcomeUnknown) || seen != uint64(i+1) {
				t.Errorf("abandoned after %s with %v, the next read sees %d changes", patience, err, seen)
			}
		}
		k.warm()
	})
}

func TestLocalReadsFollowLogTime(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		all := c.delayed(readDelay)
		deadline := all[0].after(2 * time.Second).Time.Add(2 * time.Second)
		all[2].warm()
		for last := (time.Time{}); time.Until(deadline) > -time.Second; time.Sleep(3 * time.Millisecond) {
			began := time.Now()
			now, err := all[2].ReadTime(c.ctx())
			c.must(err)
			if began.After(deadline) && all[2].State().Fired == 0 {
				t.Fatalf("a read missed a timer that was due %s before", began.Sub(deadline))
			}
			if now.Before(last) || now.After(time.Now()) || began.Sub(now) > 100*time.Millisecond {
				t.Fatalf("log time is %s at %s, and was %s", now, began, last)
			}
			last = now
		}
	})
}

func TestSessionsUnderADelayLongerThanTheirTTL(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		reader := c.delayed(3 * time.Second)[2]
		defer c.checkReads([]client{reader})()
		owner := c.subscribe(1, time.Second)
		s := owner.session()
		if !slices.Contains(reader.read().Live, s.ID()) {
			t.Error("a read misses a session that its owner has")
		}
		time.Sleep(5 * time.Second)
		c.isolate(1) // its gate opens later than the leader's
		c.must(reader.Send(c.ctx(), timed.After(0)))
		time.Sleep(800 * time.Millisecond)
		c.Net.Heal()
		owner.after(0)
		c.must(s.Err())
		c.must(owner.Unsubscribe(c.ctx()))
		if slices.Contains(reader.read().Live, s.ID()) {
			t.Error("a read sees a session after Unsubscribe")
		}
	})
}

func TestUnsubscribeWaitsOutTheLongestDelay(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		all := c.delayed(api.MaxReadDelay)
		owner, reader := all[1], all[2]
		s := owner.session()
		defer c.checkReads([]client{reader})()
		time.Sleep(2 * api.MaxReadDelay)
		c.must(owner.Unsubscribe(c.ctx()))
		if slices.Contains(reader.read().Live, s.ID()) {
			t.Error("a read sees a session after Unsubscribe")
		}
	})
}

func TestReadFailsAfterShutdownDespiteItsCache(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.delayed(readDelay)[0]
		k.warm()
		c.Nodes[0].Stop()
		if err := k.ReadBarrier(c.ctx()); !errors.Is(err, api.ErrClosed) {
			t.Errorf("got %v", err)
		}
	})
}

func TestDeletionWaitsForCachedReads(t *testing.T) {
	for _, lowered := range []bool{false, true} {
		t.Run(fmt.Sprint("lowered=", lowered), func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				all := c.delayed(2 * time.Second)
				all[2].warm()
				c.isolate(2)
				if lowered {
					c.must(c.tryDelay(0, 0))
				}
				ctx, cancel := context.WithTimeout(c.ctx(), 100*time.Millisecond)
				defer cancel()
				if _, err := c.Nodes[0].Host.EndGroup(ctx, c.structure, 2); err == nil {
					t.Error("the deletion did not wait")
				}
				c.Wait(3*time.Second, "the deletion, without its caller", func() bool { return c.Nodes[0].Host.Groups()[0].Deleted })
				ctx, cancel = context.WithTimeout(c.ctx(), time.Millisecond)
				defer cancel()
				if all[2].ReadBarrier(ctx) == nil {
					t.Error("a read succeeded after the deletion")
				}
				_, err := c.Nodes[0].Host.EndGroup(c.ctx(), c.structure, 2)
				c.must(err)
			})
		})
	}
}

func TestReadDelayWithEncryptionAndRecovery(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.wan()
		c.must(c.tryDelay(0, time.Second))
		ring := c.keyring(1)
		all := []client{c.subscribeKeyed(0, ring), c.subscribeKeyed(2, ring)}
		stop := c.checkReads(all)
		for i := range 12 {
			if all[i%2].after(0); i == 5 {
				c.rotate(ring, 2)
			}
		}
		c.awaitOnlyKey(2, 2)
		all[1].warm()
		stop()

		c.Nodes[1].Stop()
		c.Nodes[2].Stop()
		c.recoverFrom(c.Nodes[0])
		k := c.subscribeKeyed(0, c.keyring(2))
		if write := took(func() { k.after(0) }); write < time.Second || k.read().Changes != 13 {
			t.Errorf("after the recovery a write took %s, with %+v", write, k.State())
		}
		k.warm()
	})
}

func TestShortReadDelayNamesOneThatWouldDo(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		all := c.delayed(80 * time.Millisecond)
		defer c.checkReads(all)()
		time.Sleep(time.Second)
		all[0].after(0)
		short := func(node int) api.ShortDelay {
			return c.Nodes[node].Host.SubscriptionObstacles().ShortDelay[c.structure]
		}
		far := short(2)
		// The rig delivers messages that were sent at one instant a nanosecond apart.
		if far.RoundTrip.Truncate(time.Microsecond) != 100*time.Millisecond || short(1).Enough != 0 {
			t.Fatalf("far: %+v, near: %+v", far, short(1))
		}
		c.must(c.tryDelay(0, far.Enough))
		time.Sleep(time.Second)
		_, before := c.Nodes[2].Host.ReadCounts()
		time.Sleep(time.Second)
		if _, after := c.Nodes[2].Host.ReadCounts(); after != before || short(2).Enough != 0 {
			t.Errorf("with %s: %d round trips, %+v", far.Enough, after-before, short(2))
		}
	})
}

func TestReadDelayOfAGenesisPrecedesTheFirstChange(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.structure = c.Born(rig.Structure(10), 3, api.Options{ReadDelay: 2 * time.Second})
		k := c.subscribe(1, 0)
		c.must(k.AwaitLevel(c.ctx()))
		if write := took(func() { k.after(0) }); write < 2*time.Second || write > 2200*time.Millisecond {
			t.Errorf("the first change took %s", write)
		}
	})
}
