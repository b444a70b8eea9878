package hosttest_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestMakerSlowerThanAnyTimeout: each snapshot comes when the leader has long asked for the next one. That ends,
// and the one after it is made once.
func TestMakerSlowerThanAnyTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const takes = 40 * time.Second
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.SnapshotTimeout = time.Second }
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 10})
		var made atomic.Int64
		j := newJournal(t)
		j.subscribe(c.Nodes[0], api.SubscriptionConfig{Structure: s, AllowEmpty: true, Provider: func() ([]byte, error) {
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
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.SnapshotTimeout = time.Second }
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 10})
		var stalled, fails atomic.Bool
		propose := providing(t, c.Nodes[0], s, func() ([]byte, error) {
			switch {
			case c.Nodes[0].Host.Groups()[0].Commits == 0: // the base
			case stalled.CompareAndSwap(false, true):
				time.Sleep(time.Hour) // the stall, in virtual time
			case fails.Load():
				return nil, errors.New("the test says no")
			}
			return nil, nil
		})
		fails.Store(true)
		propose(10)
		time.Sleep(time.Hour + time.Minute) // the late one, and those that were asked for meanwhile
		late := c.Nodes[0].Host.Groups()[0].Snapshot.Index
		fails.Store(false)
		c.Wait(5*time.Minute, "another snapshot", func() bool { return c.Nodes[0].Host.Groups()[0].Snapshot.Index > late })
	})
}

// TestPacedMakerIsNotLate: beside another structure's changes, the first snapshot takes many time-outs at the node's
// bandwidth, and nobody knows its size. It is made once. That time is not granted to a later maker that fails.
func TestPacedMakerIsNotLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const bandwidth, takes = 256 << 10, 20
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.SnapshotTimeout, cfg.SnapshotBandwidth = time.Second, bandwidth }
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 10})
		busy := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: c.Born(rig.Structure(10), 1, api.Options{})})
		status := func() api.GroupStatus { st, _ := c.Nodes[0].Host.GroupStatus(s); return st }
		var made, size atomic.Int64
		machine := providedMachine{provider: func() ([]byte, error) {
			if status().Commits == 0 { // the base
				return nil, nil
			}
			if made.Add(1); size.Load() < 0 {
				return nil, errors.New("the test says no")
			}
			return make([]byte, size.Load()), nil
		}}
		sub, err := c.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: machine})
		if err != nil {
			t.Fatal(err)
		}
		propose := func(n int) {
			for range n {
				if err := sub.Send(t.Context(), []byte("x")); err != nil {
					t.Fatal(err)
				}
			}
		}
		size.Store(takes * bandwidth)
		propose(10)
		for range 3 * takes * 20 {
			busy.propose("b", 1)
			time.Sleep(time.Second / 20) // the pace of the load, in virtual time: below logIdleTime, so that the maker is paced
		}
		if held := status().Snapshot.Commits; made.Load() != 1 || held != 10 {
			t.Fatalf("%d snapshots were made, and the newest has %d changes", made.Load(), held)
		}

		size.Store(0) // so that the last one's size grants nothing either
		propose(10)
		c.Wait(time.Minute, "a small snapshot", func() bool { return status().Snapshot.Commits == 20 })
		size.Store(-1)
		made.Store(0)
		propose(10)
		c.Wait(takes/2*time.Second, "a second attempt", func() bool { return made.Load() >= 2 })
	})
}

// providing subscribes with a provider whose bytes mean nothing, and returns what proposes n changes.
func providing(t *testing.T, node *rig.Node, s id.Structure, provider func() ([]byte, error)) (propose func(n int)) {
	t.Helper()
	sub, err := node.Host.Subscribe(api.SubscriptionConfig{Structure: s, Provider: provider, AllowEmpty: true})
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for p := range sub.Commits() {
			if p == nil {
				_, _ = sub.Consume() // what fails shows in the snapshots
			}
		}
	}()
	return func(n int) {
		for range n {
			sub.Propose() <- []byte("x")
		}
	}
}
