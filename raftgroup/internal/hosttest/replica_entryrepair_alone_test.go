package hosttest_test

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// rotOnly makes a log of which one entry cannot be read, once that is stored in the result.
func rotOnly(cfg *raftgroup.Config) *atomic.Uint64 {
	index := new(atomic.Uint64)
	cfg.Log = rottenLog{cfg.Log, index, index, new(atomic.Int64)}
	return index
}

// proposeSingly makes so many changes, each with an entry of its own.
func proposeSingly(c *rig.Cluster, j *journal, changes int) {
	for n := range changes {
		j.propose("a", 1)
		c.Wait(time.Minute, "a change", func() bool { return j.count() > n })
	}
	synctest.Wait() // no read is under way when an entry rots
}

// TestOwnSnapshotMendsALeader: the only other voter that is up lacks an entry which has rotted at the leader.
// Nobody can give that back, but the leader's own snapshot is behind it.
func TestOwnSnapshotMendsALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, rot := rig.New(t, 3, 1), make(map[id.Node]*atomic.Uint64)
		c.Tune = func(cfg *raftgroup.Config) { rot[cfg.Node] = rotOnly(cfg) }
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 20})
		leader, _ := awaitLeader(c, s)
		j, others := subscribe(t, leader, api.SubscriptionConfig{Structure: s}), but(c, leader)
		others[0].Stop()
		proposeSingly(c, j, 30)
		c.Wait(time.Minute, "a snapshot", func() bool { return leader.Host.Groups()[0].Snapshot.Index > 0 })
		rot[leader.ID].Store(10)
		others[1].Stop()
		others[0].Start()
		j.propose("b", 1)
		c.Wait(time.Minute, "another change", func() bool { return j.count() == 31 })
	})
}

// TestTwoRottenLogsMendEachOther: both have lost an entry, and nobody else is there.
func TestTwoRottenLogsMendEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, rot := rig.New(t, 2, 1), make(map[id.Node]*atomic.Uint64)
		c.Tune = func(cfg *raftgroup.Config) { rot[cfg.Node] = rotOnly(cfg) }
		cfg := api.SubscriptionConfig{Structure: c.Born(rig.Structure(9), 2, api.Options{})}
		j := subscribe(t, c.Nodes[0], cfg)
		proposeSingly(c, j, 20)
		rot[c.Nodes[0].ID].Store(13)
		rot[c.Nodes[1].ID].Store(10)
		late := subscribe(t, c.Nodes[1], cfg)
		c.Wait(time.Minute, "all changes at a new subscription", func() bool { return late.count() == 20 })
	})
}

// TestRepairAsksForASnapshotThatWasGivenUp: for minutes a replica cannot fetch the announced snapshot. Later it
// cannot read the log before that, and the others have compacted theirs.
func TestRepairAsksForASnapshotThatWasGivenUp(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRotten(t, api.Options{SnapshotEntries: 100})
		r.victim.Stop()
		net, tune := &faultyNet{}, r.Tune
		r.Tune = func(cfg *raftgroup.Config) {
			tune(cfg)
			net.Network, cfg.Network = cfg.Network, net
		}
		var mended atomic.Bool
		net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			if !mended.Load() {
				return nil, errors.New("the test says that there is no descriptor")
			}
			return net.open(ctx, t, to, req)
		})
		r.victim.Start()
		r.propose(150)
		time.Sleep(5 * time.Minute) // virtual
		mended.Store(true)
		r.rot()
		r.whole(subscribe(t, r.victim, api.SubscriptionConfig{Structure: rig.Structure(9)}))
	})
}

// TestNoRepairForAnothersSake: an entry is rotten everywhere. If who is asked for it began to look for it too,
// they would keep each other at that.
func TestNoRepairForAnothersSake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, rot := rig.New(t, 2, 1), make(map[id.Node]*atomic.Uint64)
		var calls atomic.Int64 // of the first node
		c.Tune = func(cfg *raftgroup.Config) {
			if rot[cfg.Node] = rotOnly(cfg); cfg.Node == c.Nodes[0].ID {
				cfg.Network = &faultyNet{Network: cfg.Network, answer: func(_ uint16, data []byte) ([]byte, error) { calls.Add(1); return data, nil }}
			}
		}
		cfg := api.SubscriptionConfig{Structure: c.Born(rig.Structure(9), 2, api.Options{})}
		proposeSingly(c, subscribe(t, c.Nodes[0], cfg), 20)
		for _, index := range rot {
			index.Store(10)
		}
		calls.Store(0)
		late := subscribe(t, c.Nodes[1], cfg)
		time.Sleep(time.Minute) // virtual
		if len(late.errors()) == 0 || calls.Load() > 0 {
			t.Errorf("%d errors at the subscription, %d calls of the other node", len(late.errors()), calls.Load())
		}
	})
}
