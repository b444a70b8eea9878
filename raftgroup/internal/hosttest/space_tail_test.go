package hosttest_test

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// heldSnapshot returns the index of the snapshot of a node's only group.
func heldSnapshot(n *rig.Node) uint64 { return n.Host.Groups()[0].Snapshot.Index }

// overwrite logs so many bytes, and leaves a state of so many steps after each MiB.
func (p *pile) overwrite(t *testing.T, bytes int, steps byte, pause time.Duration) {
	t.Helper()
	for range bytes >> 20 {
		p.grow(t, 1<<20)
		p.shrink(t, steps)
		time.Sleep(pause) // virtual
	}
}

// A log of large entries is not kept before a small snapshot, except for a member that needs it.
func TestTailBeforeASmallSnapshot(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const interval = 16 << 20
	begin := func(t *testing.T, nodes int) (*rig.Cluster, *rig.Node, *rig.Node, *pile) {
		c := rig.New(t, nodes, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ReclaimBytes = -1 } // a trim would hide what the snapshot leaves
		s := c.Born(rig.Structure(1), nodes, api.Options{Voters: uint32(nodes), SnapshotBytes: interval})
		leader, follower := leaderAndFollower(c)
		return c, leader, follower, openPile(t, leader, s)
	}
	inBubble(t, "nobody needs it", func(t *testing.T) {
		c, leader, _, p := begin(t, 1)
		p.overwrite(t, interval, 0, 0)
		c.Wait(time.Minute, "a snapshot", func() bool { return heldSnapshot(leader) > 0 })
		time.Sleep(time.Second) // virtual
		if kept := leader.Log.Stats().SegmentBytes; kept > interval-segmentBytes/2 {
			t.Errorf("%d MiB of log stay before an empty snapshot", kept>>20)
		}
	})
	inBubble(t, "a member is down", func(t *testing.T) {
		c, leader, follower, p := begin(t, 3)
		p.overwrite(t, 1<<20, 0, time.Second)
		follower.Stop()
		p.overwrite(t, interval-1<<20, 0, 0)
		c.Wait(time.Minute, "a snapshot", func() bool { return heldSnapshot(leader) > 0 })
		follower.Start()
		c.Wait(time.Minute, "the member has caught up", func() bool {
			groups := follower.Host.Groups()
			return len(groups) > 0 && groups[0].Snapshot.Index == heldSnapshot(leader)
		})
		if written := follower.Log.Stats().BytesWritten; written < interval-1<<20 {
			t.Errorf("the member got %d bytes of log, so it was sent the snapshot instead", written)
		}
	})
}
