package hosttest_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// hungReads is a log store whose reads can hang for all groups but the one that was read first.
type hungReads struct {
	api.LogStore
	spared  atomic.Uint64
	hangs   atomic.Bool
	hung    atomic.Int64
	release chan struct{}
}

// CachedEntries misses while the reads hang.
func (l *hungReads) CachedEntries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	if l.hangs.Load() && group != l.spared.Load() {
		return nil, nil
	}
	return l.LogStore.CachedEntries(group, lo, hi, maxBytes)
}

func (l *hungReads) Entries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	if l.spared.CompareAndSwap(0, group); l.hangs.Load() && group != l.spared.Load() {
		l.hung.Add(1)
		<-l.release
	}
	return l.LogStore.Entries(group, lo, hi, maxBytes)
}

// The reads of more groups hang than a node has workers. Another group goes on there and keeps its leader.
func TestHungReadsStallOnlyTheirGroups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups = 12
		c, disk := rig.New(t, 3, 1), &hungReads{release: make(chan struct{})}
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.DisableBalancing = true
			if cfg.Node == c.Nodes[0].ID {
				disk.LogStore, cfg.Log = cfg.Log, disk
			}
		}
		s := c.Born(rig.Structure(100), 3, api.Options{})
		defer c.StopAll()
		defer close(disk.release)
		sound := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		sound.propose("a", 1)
		c.Wait(time.Minute, "a change", func() bool { return sound.count() == 1 && leads(c.Nodes[0], s) })
		var others []*journal
		for i := range uint64(groups) {
			j := subscribe(t, c.Nodes[1], api.SubscriptionConfig{Structure: c.Born(rig.Structure(i+1), 3, api.Options{})})
			j.propose("a", 1)
			c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
			others = append(others, j)
		}
		disk.hangs.Store(true)
		for _, j := range others {
			j.propose("b", 1)
		}
		c.Wait(time.Second, "all reads to hang", func() bool { return disk.hung.Load() == groups })
		sound.propose("b", 1)
		c.Wait(time.Second, "a change beside them", func() bool { return sound.count() == 2 })
		for _, j := range others {
			j.propose("c", 1)
			c.Wait(10*time.Second, "the other nodes to go on", func() bool { return j.count() == 3 })
		}
		if !leads(c.Nodes[0], s) {
			t.Error("the sound group has lost its leader")
		}
	})
}
