package raftgroup_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/rig"
	"github.com/copycat-replication/copycat/raftgroup"
)

// TestMakerSlowerThanAnyTimeout: each snapshot comes when the leader has long asked for the next one. That ends,
// and the one after it is made once.
func TestMakerSlowerThanAnyTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const takes = 40 * time.Second
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.SnapshotTimeout = time.Second }
		s := c.Born(rig.Structure(9), 1, raftgroup.Options{SnapshotEntries: 10})
		var made atomic.Int64
		j := newJournal(t)
		j.subscribe(c.Nodes[0], raftgroup.SubscriptionConfig{Structure: s, Provider: func() ([]byte, error) {
			if j.count() > 0 { // not the base
				made.Add(1)
				time.Sleep(takes) // a large state, and a slow disk
			}
			return j.provide()
		}})
		for round, most := range []int64{7, 1} {
			made.Store(0)
			j.propose("a", 10)
			time.Sleep(15 * takes) // that no more come is what is looked for
			if n, st := made.Load(), c.Nodes[0].Host.Groups()[0]; n > most || st.Snapshot.Commits != st.Commits {
				t.Errorf("round %d: %d snapshots were made, want %d at most; the newest has %d of %d changes", round, n, most, st.Snapshot.Commits, st.Commits)
			}
		}
	})
}

// TestMakerThatStalledOnce: a snapshot has come an hour late, and the next attempts fail. They are not given two hours.
func TestMakerThatStalledOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.SnapshotTimeout = time.Second }
		s := c.Born(rig.Structure(9), 1, raftgroup.Options{SnapshotEntries: 10})
		var stalled, fails atomic.Bool
		sub, err := c.Nodes[0].Host.Subscribe(raftgroup.SubscriptionConfig{Structure: s, Provider: func() ([]byte, error) {
			switch {
			case c.Nodes[0].Host.Groups()[0].Commits == 0: // the base
			case stalled.CompareAndSwap(false, true):
				time.Sleep(time.Hour) // the stall, in virtual time
			case fails.Load():
				return nil, errors.New("the test says no")
			}
			return nil, nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		fails.Store(true)
		go func() {
			for p := range sub.Commits() {
				if p == nil {
					_, _ = sub.Consume() // what fails shows in the snapshots
				}
			}
		}()
		for range 10 {
			sub.Propose() <- []byte("x")
		}
		time.Sleep(time.Hour + time.Minute) // the late one, and those that were asked for meanwhile
		late := c.Nodes[0].Host.Groups()[0].Snapshot.Index
		fails.Store(false)
		c.Wait(5*time.Minute, "another snapshot", func() bool { return c.Nodes[0].Host.Groups()[0].Snapshot.Index > late })
	})
}
