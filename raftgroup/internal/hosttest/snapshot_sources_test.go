package hosttest_test

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// hookedReader calls before ahead of each read, with the bytes read so far. That returns how many may pass.
type hookedReader struct {
	from   io.Reader
	before func(read int) int
	read   int
}

func (r *hookedReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p[:min(len(p), r.before(r.read))])
	r.read += n
	return n, err
}

// hookFetches makes a node's fetches, from its next start on, read through the function that hook returns.
// A nil function refuses the fetch.
func hookFetches(t *testing.T, c *rig.Cluster, n *rig.Node, hook func(ctx context.Context, from id.Node, s id.Structure) func(read int) int) {
	t.Helper()
	c.Tune = func(cfg *raftgroup.Config) {
		cfg.CompactionTail, cfg.CompactionBytes = 1, 1<<20
		if cfg.Node != n.ID {
			return
		}
		cfg.ReclaimBytes = 1 << 20
		net := &faultyNet{Network: cfg.Network}
		net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			before := hook(ctx, to, id.Structure(req.Structure))
			if before == nil {
				return nil, errors.New("this node has no such snapshot")
			}
			in, err := net.open(ctx, t, to, req)
			return stream{&hookedReader{from: in, before: before}, in}, err
		})
		cfg.Network = net
	}
}

func heldSnapshots(n *rig.Node) (held int) {
	for _, st := range n.Host.Groups() {
		if st.Snapshot.Index > 0 {
			held++
		}
	}
	return held
}

// TestSlowSnapshotSource: the first node sends a byte per second, and has the snapshots of more groups than the
// third node has transfer workers.
func TestSlowSnapshotSource(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const groups = 20
	healthy := rig.Structure(groups + 1)
	play := func(t *testing.T, onlySource bool) (c *rig.Cluster, slow *atomic.Bool, snapshot func(*rig.Node, id.Structure)) {
		t.Helper()
		c, slow = rig.New(t, 3, 1), new(atomic.Bool)
		slow.Store(true)
		hookFetches(t, c, c.Nodes[2], func(ctx context.Context, from id.Node, s id.Structure) func(read int) int {
			if from != c.Nodes[0].ID && onlySource && s != healthy {
				return nil
			}
			return func(int) int {
				if from != c.Nodes[0].ID || !slow.Load() || ctx.Err() != nil {
					return 1 << 20
				}
				time.Sleep(time.Second)
				return 1
			}
		})
		t.Cleanup(func() { slow.Store(false) })
		snapshot = func(producer *rig.Node, s id.Structure) {
			newBulky(t, producer, c.Born(s, 3, api.Options{SnapshotBytes: 64 << 10}), 64<<10).sub.Propose() <- make([]byte, 65<<10)
		}
		for i := range uint64(groups) {
			snapshot(c.Nodes[0], rig.Structure(i+1))
		}
		c.Wait(time.Minute, "the snapshots on the second node", func() bool { return heldSnapshots(c.Nodes[1]) == groups })
		return c, slow, snapshot
	}
	inBubble(t, "it leaves workers to other sources", func(t *testing.T) {
		c, slow, snapshot := play(t, true)
		time.Sleep(time.Minute) // virtual: the fetches have tried the other node, and have returned to the slow one
		snapshot(c.Nodes[1], healthy)
		c.Wait(10*time.Second, "a snapshot from the healthy node", func() bool { return heldSnapshots(c.Nodes[2]) == 1 })
		slow.Store(false)
		c.Wait(5*time.Second, "the postponed snapshots", func() bool { return heldSnapshots(c.Nodes[2]) == groups+1 })
	})
	inBubble(t, "another holder takes over", func(t *testing.T) {
		c, _, _ := play(t, false)
		c.Wait(30*time.Second, "all snapshots", func() bool { return heldSnapshots(c.Nodes[2]) == groups })
	})
}

// TestDiskFillsDuringFetch: a follower's disk fills while it fetches a snapshot, so that its replica stalls on
// refused entries. The snapshot must still replace the log, which frees the disk without anybody's help.
func TestDiskFillsDuringFetch(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const state, log = 6 << 20, 24 << 20
	for name, x := range map[string]struct {
		passed int   // bytes of the snapshot that arrive before the disk fills
		free   int64 // what is left then
	}{
		"at the end of the transfer":    {state - 64<<10, 3 << 20},
		"in the middle of the transfer": {state / 2, 5 << 20},
	} {
		inBubble(t, name, func(t *testing.T) {
			c := rig.New(t, 3, 1)
			follower := c.Nodes[2]
			var paused, resumed atomic.Bool
			hookFetches(t, c, follower, func(ctx context.Context, _ id.Node, _ id.Structure) func(read int) int {
				return func(read int) int {
					for read >= x.passed && !resumed.Load() && ctx.Err() == nil {
						paused.Store(true)
						time.Sleep(10 * time.Millisecond)
					}
					return 32 << 10
				}
			})
			c.Net.KeepOrder()
			s := c.Born(rig.Structure(9), 3, api.Options{SnapshotBytes: log})
			b := newBulky(t, c.Nodes[0], s, state)
			b.write(log/4, 4200*time.Millisecond)
			c.Wait(time.Minute, "the transfer", paused.Load)
			follower.Log.Yield()
			follower.FS.SetCapacity(follower.FS.Used() + x.free)
			b.write(256<<10, 4*time.Second)
			if !follower.Host.Groups()[0].DiskFull {
				t.Fatal("the follower has not stalled")
			}
			resumed.Store(true)
			c.Wait(time.Minute, "disk space, and the follower to catch up", func() bool {
				st := follower.Host.Groups()[0]
				return !errors.Is(follower.Log.Health(), wal.ErrDiskFull) && !st.DiskFull && st.Commits == c.Nodes[0].Host.Groups()[0].Commits
			})
			follower.Crash(1)
			follower.Start()
			if st := follower.Host.Groups()[0]; st.Failed || st.Snapshot.Index == 0 {
				t.Errorf("after a crash: %+v", st)
			}
		})
	}
}
