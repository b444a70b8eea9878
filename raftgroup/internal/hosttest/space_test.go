package hosttest_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

const (
	segmentBytes = 4 << 20 // of the rig
	ballastBytes = 2 << 20
	// emptyBytes is what a node may use without data: a segment, the ballast, and a little dead log.
	emptyBytes = 2*segmentBytes + ballastBytes + 1<<20
	pileStep   = 256 << 10
)

// pile is a state machine of zeros. A change appends its bytes, and one of a single byte keeps that many steps.
type pile struct {
	size     atomic.Int64
	captures atomic.Int64
	sub      *raftgroup.Subscription
}

func (p *pile) Apply(_ uint64, changes [][]byte) []any {
	for _, c := range changes {
		if len(c) == 1 {
			p.size.Store(int64(c[0]) * pileStep)
		} else {
			p.size.Add(int64(len(c)))
		}
	}
	return nil
}

func (p *pile) Capture() (func(io.Writer) error, error) {
	p.captures.Add(1)
	size := p.size.Load()
	return func(w io.Writer) error { _, err := w.Write(make([]byte, size)); return err }, nil
}

func (p *pile) Restore(r io.Reader) error {
	size, err := io.Copy(io.Discard, r)
	p.size.Store(size)
	return err
}

// sizedPile adds raftgroup's StateSizer, with an estimate that is divided by under.
type sizedPile struct {
	*pile
	under int64
}

func (p sizedPile) StateSize() int64 { return p.size.Load() / p.under }

func subscribePile(t *testing.T, n *rig.Node, s id.Structure, p *pile, machine api.StateMachine) *pile {
	t.Helper()
	var err error
	if p.sub, err = n.Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: machine, Join: true}); err != nil {
		t.Fatal(err)
	}
	return p
}

func openPile(t *testing.T, n *rig.Node, s id.Structure) *pile {
	t.Helper()
	p := new(pile)
	return subscribePile(t, n, s, p, sizedPile{p, 1})
}

func (p *pile) propose(ctx context.Context, change []byte) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, err := p.sub.ProposeAndWait(ctx, change)
	return err
}

func (p *pile) grow(t *testing.T, bytes int) {
	t.Helper()
	for range bytes / pileStep {
		if err := p.propose(t.Context(), make([]byte, pileStep)); err != nil {
			t.Fatal(err)
		}
	}
}

// shrink leaves so many steps.
func (p *pile) shrink(t *testing.T, steps byte) {
	t.Helper()
	if err := p.propose(raftgroup.UseDiskReserve(t.Context()), []byte{steps}); err != nil && !errors.Is(err, api.ErrNoResult) {
		t.Fatal(err)
	}
}

// growUntilFull writes until a proposal is refused for lack of space.
func (p *pile) growUntilFull(t *testing.T) {
	t.Helper()
	for range 400 {
		if err := p.propose(t.Context(), make([]byte, pileStep)); err != nil {
			if !errors.Is(err, wal.ErrDiskFull) || !errors.Is(err, api.ErrNeverCommitted) {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatal("the disk never fills")
}

func reclaiming(t *testing.T, nodes, voters int) (*rig.Cluster, id.Structure) {
	c := rig.New(t, nodes, 1)
	c.FirstSegmentSize, c.BallastBytes = segmentBytes/64, ballastBytes
	c.Tune = func(cfg *raftgroup.Config) { cfg.ReclaimBytes = 256 << 10 }
	return c, c.Born(rig.Structure(1), voters, api.Options{Voters: uint32(voters), SnapshotBytes: 8 << 20})
}

// awaitUse waits a minute until all nodes use at most so many bytes beyond emptyBytes, and have quiesced.
func awaitUse(c *rig.Cluster, live int64) {
	c.T.Helper()
	c.Wait(time.Minute, "the disks follow the live data, and the groups quiesce", func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *rig.Node) bool {
			return n.FS.Used() > emptyBytes+live || slices.ContainsFunc(n.Host.Groups(), func(g api.GroupStatus) bool { return !g.Quiet })
		})
	})
}

func leaderAndFollower(c *rig.Cluster) (leader, follower *rig.Node) {
	c.Wait(time.Minute, "a leader", func() bool {
		for i, n := range c.Nodes {
			if groups := n.Host.Groups(); len(groups) > 0 && groups[0].IsLeader {
				leader, follower = n, c.Nodes[(i+1)%len(c.Nodes)]
			}
		}
		return leader != nil
	})
	return leader, follower
}

func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { t.Parallel(); synctest.Test(t, test) })
}

func TestDiskFollowsLiveData(t *testing.T) {
	long.Only(t)
	t.Parallel()
	inBubble(t, "a purge by a follower", func(t *testing.T) {
		c, s := reclaiming(t, 3, 3)
		_, follower := leaderAndFollower(c)
		p := openPile(t, follower, s)
		p.grow(t, 20<<20)
		p.shrink(t, 0)
		awaitUse(c, 0)
	})
	inBubble(t, "a purge behind another structure's log", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		other := openPile(t, c.Nodes[0], c.Born(rig.Structure(2), 1, api.Options{}))
		other.grow(t, 2<<20)
		p := openPile(t, c.Nodes[0], s)
		p.grow(t, 20<<20)
		p.shrink(t, 0)
		awaitUse(c, 2<<20)
	})
	inBubble(t, "large overwrites without a size", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		p := new(pile)
		subscribePile(t, c.Nodes[0], s, p, p)
		for range 23 {
			p.grow(t, 1<<20)
			p.shrink(t, 1)
		}
		awaitUse(c, pileStep)
	})
	inBubble(t, "a purge while writes trickle", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		p := openPile(t, c.Nodes[0], s)
		p.grow(t, 20<<20)
		c.Wait(time.Minute, "the space returns", func() bool { p.shrink(t, 0); return c.Nodes[0].FS.Used() <= emptyBytes })
	})
	inBubble(t, "a process that runs for a second", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		n := c.Nodes[0]
		p := openPile(t, n, s)
		p.grow(t, 20<<20)
		p.shrink(t, 0)
		for i := range uint64(3) {
			n.Crash(i)
			n.Start()
			openPile(t, n, s)
			time.Sleep(time.Second) // virtual: the life of the process
		}
		if n.Stop(); n.FS.Used() > emptyBytes {
			t.Errorf("%d bytes are in use", n.FS.Used())
		}
	})
	inBubble(t, "an estimate that is too low", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		p := new(pile)
		subscribePile(t, c.Nodes[0], s, p, sizedPile{p, 100}).grow(t, 4<<20)
		awaitUse(c, 4<<20)
		if n := p.captures.Load(); n > 2 {
			t.Errorf("%d captures, want the base and one snapshot", n)
		}
	})
}

func TestDeleteOnFullDisks(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for name, size := range map[string]struct{ nodes, full int }{"a lone node": {1, 1}, "two of three": {3, 2}, "all three": {3, 3}} {
		for cause, restart := range map[string]bool{"running": false, "restarted": true} {
			inBubble(t, name+", "+cause, func(t *testing.T) {
				c, s := reclaiming(t, size.nodes, size.nodes)
				for _, n := range c.Nodes[:size.full] {
					n.FS.SetCapacity(40 << 20)
				}
				last := c.Nodes[size.nodes-1]
				p := openPile(t, last, s)
				p.growUntilFull(t)
				if restart {
					c.StopAll()
					c.StartAll()
					p = openPile(t, last, s)
				}
				if err := p.sub.ReadBarrier(t.Context()); err != nil {
					t.Fatal(err)
				}
				p.shrink(t, 16) // more than the reserve admits for a regular snapshot
				awaitUse(c, 16*pileStep)
				p.grow(t, 1<<20)
			})
		}
	}
	inBubble(t, "another program has taken the reserve", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		n := c.Nodes[0]
		p := openPile(t, n, s)
		p.grow(t, 30<<20)
		awaitUse(c, 40<<20)
		n.FS.SetCapacity(n.FS.Used())
		p.growUntilFull(t)
		p.shrink(t, 1)
		awaitUse(c, pileStep)
		p.grow(t, 1<<20)
	})
	inBubble(t, "a consumer keeps its session", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		c.Nodes[0].FS.SetCapacity(40 << 20)
		openPile(t, c.Nodes[0], s).growUntilFull(t)
		p := new(pile)
		sub, err := c.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: p, SessionTTL: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		session, err := sub.Session(t.Context())
		if time.Sleep(10 * time.Second); err != nil || session.Err() != nil {
			t.Fatalf("the session has not lasted: %v", err)
		}
	})
	inBubble(t, "sent changes keep their order", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		c.Nodes[0].FS.SetCapacity(40 << 20)
		p := openPile(t, c.Nodes[0], s)
		p.growUntilFull(t)
		before := p.size.Load()
		if err := p.sub.Send(t.Context(), bytes.Repeat([]byte{1}, 10)); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(5 * time.Second); p.size.Load() != before {
			t.Error("an ordinary change has used the reserve")
		}
		if p.shrink(t, 0); p.size.Load() != 0 {
			t.Errorf("%d bytes were applied after the deletion", p.size.Load())
		}
	})
}

func TestOneFullDiskOfThree(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, role := range []string{"leader", "follower"} {
		for _, deleter := range []string{"full", "healthy"} {
			inBubble(t, "a full "+role+" and a "+deleter+" deleter", func(t *testing.T) {
				c, s := reclaiming(t, 3, 3)
				full, healthy := leaderAndFollower(c)
				if role == "follower" {
					full, healthy = healthy, full
				}
				full.FS.SetCapacity(30 << 20)
				piles := map[string]*pile{"full": openPile(t, full, s), "healthy": openPile(t, healthy, s)}
				piles["healthy"].grow(t, 24<<20)
				c.Wait(time.Second, "a full disk", func() bool { return errors.Is(piles["full"].sub.DiskFull(), wal.ErrDiskFull) })
				piles[deleter].shrink(t, 0)
				awaitUse(c, 0)
				piles["full"].grow(t, 1<<20)
			})
		}
	}
}

// The lagging replica stalls when its budget for the catch-up is spent, and takes the smaller snapshot instead.
func TestPurgeReachesAReplicaThatLagsAmongFullDisks(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := reclaiming(t, 3, 3)
		leader, lagging := leaderAndFollower(c)
		for _, n := range c.Nodes {
			n.FS.SetCapacity(64 << 20)
		}
		lagging.FS.SetCapacity(22 << 20)
		p := openPile(t, leader, s)
		p.growUntilFull(t)
		time.Sleep(10 * time.Second)
		p.shrink(t, 1)
		awaitUse(c, pileStep)
		openPile(t, lagging, s).grow(t, 1<<20)
	})
}

// A quarter of the snapshot's size otherwise stays for lagging members, which may be more than the snapshot has freed.
func TestNearlyFullDiskKeepsNoLogBeforeItsSnapshot(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		n := c.Nodes[0]
		p := openPile(t, n, s)
		p.grow(t, 7<<20)
		time.Sleep(time.Minute)
		n.FS.SetCapacity(n.FS.Used() + 6<<20)
		p.growUntilFull(t)
		p.shrink(t, 16)
		time.Sleep(time.Minute)
		st := n.Log.Groups()[0]
		if kept := st.LastIndex - st.Compacted.Index; n.Host.Groups()[0].Snapshot.Index == 0 || kept > 6 {
			t.Errorf("%d entries are kept: %+v", kept, st)
		}
	})
}

func TestSoleVoterLeavesAFullDisk(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := reclaiming(t, 2, 1)
		p := openPile(t, c.Nodes[1], s)
		p.grow(t, 1<<20)
		c.Nodes[0].FS.SetCapacity(c.Nodes[0].FS.Used() + 1<<20)
		for range 20 {
			p.grow(t, 1<<20)
			time.Sleep(5 * time.Second) // virtual: long enough for placement to move the vote back
		}
	})
}
