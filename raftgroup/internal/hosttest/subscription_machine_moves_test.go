package hosttest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

func but(c *rig.Cluster, one *rig.Node) []*rig.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *rig.Node) bool { return n == one })
}

// TestBarriersAcrossLeaders: the lead goes around, by cuts in the network that leave a
// leader behind who does not know it; what is committed is there behind each barrier.
func TestBarriersAcrossLeaders(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for seed := uint64(1); seed <= 3; seed++ {
		synctest.Test(t, func(t *testing.T) {
			c := rig.New(t, 3, seed)
			c.Net.SetLatency(15 * time.Millisecond)
			c.Net.SetLoss(0.02)
			s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
			var ls []*ledger
			for _, n := range c.Nodes {
				ls = append(ls, newLedger(t).subscribe(n, s))
			}
			stop := make(chan struct{})
			var working sync.WaitGroup
			barriers := make([]int, len(ls))
			for w, l := range ls {
				working.Go(func() {
					reader := ls[(w+1)%3]
					for i := 0; ; i++ {
						select {
						case <-stop:
							return
						default:
						}
						ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
						line := fmt.Sprintf("%d-%d", w, i)
						_, err := l.sub.ProposeAndWait(ctx, []byte(line))
						if err == nil || errors.Is(err, api.ErrNoResult) {
							if reader.sub.ReadBarrier(ctx) == nil {
								barriers[w]++
								if !slices.Contains(reader.all(), line) {
									t.Errorf("seed %d: %s is committed, and not there behind a barrier", seed, line)
								}
							}
						}
						cancel()
					}
				})
			}
			for i := range 9 {
				time.Sleep(1500 * time.Millisecond)
				n, _, ok := leadNode(c, s)
				if !ok || i%3 == 2 {
					n = c.Nodes[i%3]
				}
				c.Partition([]*rig.Node{n}, but(c, n))
				time.Sleep(time.Duration(500*(1+i%6)) * time.Millisecond)
				c.Partition(c.Nodes)
			}
			close(stop)
			working.Wait()
			time.Sleep(time.Minute)
			sameLedgers(t, ls...)
			if slices.Min(barriers) < 20 {
				t.Errorf("seed %d: few barriers: %v", seed, barriers)
			}
		})
	}
}

// TestResultsAsReplicasMove: healing takes a node's replica away, again and again, and
// the node gets another one. Who proposes there gets the result of each change that the
// state machine was given, and ErrNoResult for those alone that came in a snapshot.
func TestResultsAsReplicasMove(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for seed := uint64(1); seed <= 3; seed++ {
		synctest.Test(t, func(t *testing.T) {
			c := rig.New(t, 4, seed)
			c.Net.SetLatency(20 * time.Millisecond)
			s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 60})
			moved := c.Nodes[1]
			l, other := newLedger(t).subscribe(moved, s), newLedger(t).subscribe(c.Nodes[0], s)
			stop := make(chan struct{})
			var working sync.WaitGroup
			results := make([]int, 4)
			for p := range results {
				working.Go(func() {
					for i := 0; ; i++ {
						select {
						case <-stop:
							return
						default:
						}
						line := fmt.Sprintf("%d-%d", p, i)
						place, err := l.sub.ProposeAndWait(t.Context(), []byte(line))
						l.mu.Lock()
						switch applied := l.applied[line]; {
						case errors.Is(err, api.ErrNoResult) && applied:
							t.Errorf("seed %d: %s: %v, and it was applied here", seed, line, err)
						case err == nil && l.lines[place.(int)-1] != line:
							t.Errorf("seed %d: the result of %s is the place of %s", seed, line, l.lines[place.(int)-1])
						case err == nil:
							results[p]++
						}
						l.mu.Unlock()
						time.Sleep(5 * time.Millisecond)
					}
				})
			}
			for range 3 {
				time.Sleep(time.Duration(2000+seed*7) * time.Millisecond)
				c.Partition([]*rig.Node{moved}, but(c, moved))
				time.Sleep(100 * time.Second)
				c.Partition(c.Nodes)
				time.Sleep(20 * time.Second)
			}
			close(stop)
			working.Wait()
			time.Sleep(time.Minute)
			sameLedgers(t, l, other)
			if slices.Min(results) < 100 {
				t.Errorf("seed %d: few results: %v", seed, results)
			}
		})
	}
}

// TestBarrierOfALoneVoterThatStartsAgain: a change was acknowledged, and the process ended
// before anything was written behind it. So the next one does not know yet that it is
// committed, and to read at once must not be to read without it.
func TestBarrierOfALoneVoterThatStartsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		c.StartAll()
		s, n := rig.Structure(7), c.Nodes[0]
		c.Born(s, 1, api.Options{})
		first := newLedger(t).subscribe(n, s)
		for i := range 10 {
			if _, err := first.sub.ProposeAndWait(t.Context(), fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
		}
		n.Crash(1)
		slow := &faultyLog{}
		slow.hold(func(u wal.Update) bool { return len(u.Entries) > 0 })
		c.Tune = func(cfg *raftgroup.Config) { slow.Log = n.Log; cfg.Log = slow }
		n.Start()
		again := newLedger(t).subscribe(n, s)
		c.Wait(time.Minute, "it leads, and its first entry is on its way to the disk", func() bool {
			g, _ := n.Host.Group(s)
			return g.Status().IsLeader && slow.waiting() > 0
		})
		read := make(chan error)
		go func() { read <- again.sub.ReadBarrier(t.Context()) }()
		select {
		case err := <-read:
			t.Errorf("read at once, with %d of 10 changes: %v", again.count(), err)
		case <-time.After(time.Second):
			slow.release()
			if err := <-read; err != nil || again.count() != 10 {
				t.Errorf("%d of 10 changes behind a barrier: %v", again.count(), err)
			}
		}
		slow.release()
	})
}

// A snapshot is lost with the replica that it was written for, so its producer has no reason to stay.
func TestUnsubscribeAfterTheProducersReplicaMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.ReplaceAfter, cfg.SessionTimeout, cfg.SnapshotTimeout = 5*time.Second, time.Hour, time.Hour
		}
		s, moved := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 5}), c.Nodes[1]
		l := newLedger(t).subscribe(moved, s)
		time.Sleep(5 * time.Second) // for the base
		l.mu.Lock()
		l.slow, l.captured = make(chan struct{}), 0
		l.mu.Unlock()
		for i := range 10 {
			if _, err := l.sub.ProposeAndWait(t.Context(), fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		replica := moved.Host.Groups()[0].Replica
		c.Partition([]*rig.Node{moved}, but(c, moved))
		close(l.slow) // the snapshot is stored, and cannot be announced
		time.Sleep(time.Minute)
		c.Partition(c.Nodes)
		time.Sleep(time.Minute)
		l.mu.Lock()
		captured := l.captured
		l.mu.Unlock()
		if now := moved.Host.Groups()[0]; now.Replica == replica || captured != 1 {
			t.Fatalf("replica %d has become %d, after %d captures", replica, now.Replica, captured)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := l.sub.Unsubscribe(ctx); err != nil {
			t.Error(err)
		}
	})
}
