package hosttest_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// onceLog counts the entries that are read by EntriesOnce.
type onceLog struct {
	api.LogStore
	read *atomic.Int64
}

func (l onceLog) EntriesOnce(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	entries, err := l.LogStore.EntriesOnce(group, lo, hi, maxBytes)
	l.read.Add(int64(len(entries)))
	return entries, err
}

// slowSnapshotWrites has a node's disk take so many bytes of snapshots in a second.
func slowSnapshotWrites(n *rig.Node, rate int64) {
	n.FS.SetFault(func(op memfs.Op, name string, _, bytes int64) error {
		if op == memfs.OpWrite && strings.HasPrefix(name, "snapshots/") && bytes >= 64<<10 {
			time.Sleep(time.Duration(bytes) * time.Second / time.Duration(rate))
		}
		return nil
	})
}

func TestConsumerThatWaitsForItsDiskIsNotSlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 10})
		leader, _ := awaitLeader(c, s)
		slowSnapshotWrites(leader, 100<<10)
		newBulky(t, leader, s, 2<<20).write(1<<20, 600*time.Millisecond)
		c.Wait(time.Minute, "a snapshot", func() bool { return leader.Host.Groups()[0].Snapshot.Index > 0 })
		if n := leader.Host.Troubles().SlowConsumers; n != 0 {
			t.Errorf("%d warnings", n)
		}
	})
}

// What a consumer has missed while it made a snapshot is read past the page cache, and at most as much again.
func TestMakerCatchesUpPastThePageCache(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var read atomic.Int64
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.Log = onceLog{cfg.Log, &read} }
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 200})
		leader, _ := awaitLeader(c, s)
		slowSnapshotWrites(leader, 1<<20)
		b := newBulky(t, leader, s, 2<<20)
		const rate, missed = 1 << 20, 32 // 16 entries a second, for two seconds
		b.write(rate, 10*time.Second)
		if n := read.Load(); n != 0 {
			t.Fatalf("%d entries before a snapshot was due", n)
		}
		b.write(rate, 14*time.Second)
		if n := read.Load(); n < missed || n > 2*missed {
			t.Errorf("%d entries, want %d to %d", n, missed, 2*missed)
		}
	})
}
