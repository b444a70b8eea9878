package hosttest_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
)

// TestHerdJoins: more nodes subscribe at the same moment than a group keeps ReplicaIDs open for. They
// take turns, and none has to begin anew.
func TestHerdJoins(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const herd = 80
		c := rig.New(t, 3+herd, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.Logger = slog.New(slog.DiscardHandler) }
		s := c.Born(rig.Structure(9), 3, api.Options{})
		group := func() api.GroupStatus { return c.Nodes[0].Host.Groups()[0] }
		c.Wait(time.Minute, "a leader", func() bool { return group().IsLeader })
		c.Net.SetLatency(30 * time.Millisecond)
		began := time.Now()
		for _, n := range c.Nodes[3:] {
			subscribe(t, n, api.SubscriptionConfig{Structure: s, Join: true})
		}
		c.Wait(10*time.Minute, "all of them", func() bool { return len(group().Learners) == herd })
		if last, took := slices.Max(slices.Collect(maps.Keys(group().Learners))), time.Since(began); last != 3+herd || took > 30*time.Second {
			t.Errorf("%d ReplicaIDs, and %s", last, took)
		}
	})
}

// TestJoinBesideAFullTable: all ReplicaIDs that a group keeps open are given out. One more node gets one
// soon if one of the others has gone, and takes none of those that go on asking; if all do, after minutes.
func TestJoinBesideAFullTable(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, gone := range []int{1, 0} {
		synctest.Test(t, func(t *testing.T) {
			f := found(t, 1)
			const open = 64
			ask := func(i int) uint64 { // as a joiner does whose snapshot never comes
				replica, err := askToJoin(f.Nodes[0].Host, f.structure, [16]byte{1, byte(i)})
				if err != nil && !errors.Is(err, api.ErrBusy) {
					t.Fatal(err)
				}
				return replica
			}
			var given []uint64
			for i := range open {
				given = append(given, ask(i))
			}
			for minute := 0; len(f.Nodes[0].Host.Groups()[0].Learners) == 0; minute++ {
				if minute == 3 {
					f.join(t)
				}
				time.Sleep(time.Minute) // between two renewals
				if minute > 9-6*gone {
					t.Fatalf("with %d gone, no learner after %d minutes", gone, minute)
				}
				for i := range open - gone {
					if now := ask(i); gone > 0 && now != given[i] {
						t.Fatalf("joiner %d had ID %d, and has %d", i, given[i], now)
					}
				}
			}
		})
	}
}

// TestHerdComesBackRemoved: the oldest nodes, more than one asks in a round, were away until their
// learners were removed. None of them knows a leader, and all of them hold the structure, for all they know.
func TestHerdComesBackRemoved(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const herd = 20
		c := rig.New(t, herd+1, 1)
		c.StartAll()
		away, stays, s := c.Nodes[:herd], c.Nodes[herd], rig.Structure(9)
		genesis := c.Genesis(s, 1, api.Options{Voters: 1, PinnedDataCenters: []string{stays.DataCenter}})
		genesis.Members[1] = stays.ID
		if err := stays.Host.Prepare(genesis); err != nil {
			t.Fatal(err)
		}
		if err := stays.Host.StartPrepared(t.Context(), genesis.Token, id.Incarnation{Birth: 2}); err != nil {
			t.Fatal(err)
		}
		learners := func(n int) {
			t.Helper()
			c.Wait(10*time.Minute, "so many learners", func() bool { return len(stays.Host.Groups()[0].Learners) == n })
		}
		for _, n := range away {
			j := newJournal(t)
			j.stops = true
			j.subscribe(n, api.SubscriptionConfig{Structure: s, Join: true})
		}
		learners(herd)
		c.Wait(time.Minute, "that they know it", func() bool {
			return !slices.ContainsFunc(away, func(n *rig.Node) bool { return len(n.Host.Groups()[0].Learners) < herd })
		})
		for _, n := range away {
			n.Stop()
		}
		learners(0)
		for _, n := range away {
			n.Start()
			subscribe(t, n, api.SubscriptionConfig{Structure: s, Join: true})
		}
		learners(herd)
	})
}

// TestBusyHolderHasNotLostItsSnapshot: the only node with a snapshot sends it to so many others that it refuses
// one more, for minutes. That one does not give it up.
func TestBusyHolderHasNotLostItsSnapshot(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := found(t, 1)
		f.join(t)
		held := func(n *rig.Node) snapshot.Ref { return n.Host.Groups()[0].Snapshot }
		f.Wait(time.Minute, "a learner", func() bool { return len(f.Nodes[0].Host.Groups()[0].Learners) == 1 })
		var busy atomic.Bool
		busy.Store(true)
		f.net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			if busy.Load() {
				return io.NopCloser(iotest.ErrReader(api.ErrBusy)), nil
			}
			return f.net.open(ctx, t, to, req)
		})
		before := held(f.Nodes[0])
		f.first.propose("b", 150)
		time.Sleep(3 * time.Minute) // longer than it takes to give up what is lost
		busy.Store(false)
		f.Wait(time.Minute, "the next snapshot there", func() bool { return held(f.Nodes[0]) != before && held(f.joiner) == held(f.Nodes[0]) })
	})
}
