package main

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/structures/election"
)

func TestEveryRunHappensOnceThroughAPartitionAndACrash(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx, stop := context.WithCancel(t.Context())
		var programs sync.WaitGroup
		var mu sync.Mutex
		runs := map[int64]int{}
		start := func(node int) {
			cc := c.Node(node)
			programs.Go(func() {
				t.Log("node", node, "ends:", schedule(ctx, cc, func(_ context.Context, due time.Time) error {
					mu.Lock()
					defer mu.Unlock()
					runs[due.Unix()]++
					return nil
				}))
			})
		}
		time.Sleep(time.Until(time.Now().Truncate(period).Add(period + period/2))) // the faults fall between two runs
		first := time.Now().Truncate(period)
		start(0) // it becomes the leader
		time.Sleep(period)
		start(1)
		time.Sleep(period)
		start(2)
		time.Sleep(period)
		wantLeader := func(node int) {
			t.Helper()
			e, err := election.Open[string](ctx, c.Node(node), "planner")
			if err != nil {
				t.Fatal(err)
			}
			if leader, err := e.Leader(ctx); err != nil || leader.Value != c.Node(node).Status().NodeID {
				t.Fatalf("the leader is %v (%v), want node %d", leader, err, node)
			}
		}

		wantLeader(0)
		c.Isolate(0)
		time.Sleep(2 * period)
		wantLeader(1)
		c.Heal()
		time.Sleep(period)

		c.Crash(1)
		time.Sleep(2 * period)
		wantLeader(2)
		c.Start(1)
		start(1)
		time.Sleep(period)

		stop()
		programs.Wait()
		for due := first; due.Before(time.Now()); due = due.Add(period) {
			if n := runs[due.Unix()]; n != 1 {
				t.Errorf("the job of %v ran %d times", due, n)
			}
		}
	})
}

func TestJobsContinueAfterAPromotion(t *testing.T) {
	copycattest.Simulate(t, 2, func(t *testing.T, c *copycattest.Simulation) {
		if err := copycat.SetPrimaryDataCenter(t.Context(), c.Node(0), "dc1"); err != nil {
			t.Fatal(err)
		}
		ran := make(chan time.Time, 100)
		for node := range 2 {
			go func() {
				_ = schedule(t.Context(), c.Node(node), func(_ context.Context, due time.Time) error { ran <- due; return nil })
			}()
		}
		time.Sleep(2 * period)
		c.Crash(0)
		lost := time.Now()
		if _, err := copycat.Promote(t.Context(), c.Node(1), copycat.PromoteOptions{}); err != nil {
			t.Fatal(err)
		}
		for timeout := time.After(2 * time.Minute); ; {
			select {
			case due := <-ran:
				if due.After(lost) {
					return
				}
			case <-timeout:
				t.Fatal("no job has run since the promotion")
			}
		}
	})
}
