package hosttest_test

import (
	"context"
	"errors"
	"io"
	"slices"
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
	"github.com/copycat-replication/copycat/snapshot"
)

// slowFetches has each of the third member's transfers take until there is a newer snapshot.
func (l *lagging) slowFetches() {
	l.net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
		for l.snap(0).Index <= req.Ref.Index && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		return l.net.open(ctx, l.T, to, req)
	})
}

// TestSnapshotsFasterThanTheirTransfer: each snapshot is made before the one before it has
// reached the third member. That takes what it gets, and lets go of its log: else its disk
// would fill with the log and with files that no frame names.
func TestSnapshotsFasterThanTheirTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLagging(t, 1)
		l.slowFetches()
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			l.moveOn(name)
			time.Sleep(5 * time.Second)
		}
		if held, newest := l.snap(2), l.snap(0); held.Commits+300 < newest.Commits {
			t.Errorf("it holds the snapshot of %d commits, the newest is of %d", held.Commits, newest.Commits)
		}
		if names := snapshotNames(t, l.behind); len(names) > 3 { // two, and one on its way
			t.Errorf("files %q", names)
		}
	})
}

// TestInstallSlowerThanTheNextSnapshot: a member that was away needs a snapshot, and while it
// gets one, the others make the next. It catches up all the same.
func TestInstallSlowerThanTheNextSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLagging(t, 1)
		l.cutOff()
		l.moveOn("a")
		l.moveOn("b")
		l.slowFetches()
		l.Net.Heal()
		for _, name := range []string{"c", "d", "e", "f", "g"} {
			l.moveOn(name)
			time.Sleep(5 * time.Second)
		}
		if got, want := l.behind.Host.Groups()[0].Applied, l.Nodes[0].Host.Groups()[0].Applied; got != want {
			t.Errorf("it has applied the log up to %d, the others up to %d", got, want)
		}
	})
}

// tardyReader is a stream over a slow link: one that takes minutes and never stands still.
type tardyReader struct{ io.Reader }

func (r tardyReader) Read(p []byte) (int, error) {
	time.Sleep(10 * time.Second)
	return r.Reader.Read(p[:min(len(p), 40<<10)])
}

// TestJoinSlowerThanTheLogIsKept: the snapshot for a new replica takes longer than a group
// keeps its log for one that it does not hear of. So the replica is heard of, and can go on
// behind that snapshot; else it would need another one, again and again.
func TestJoinSlowerThanTheLogIsKept(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := found(t, 1)
		isMember := func() bool { groups := f.joiner.Host.Groups(); return len(groups) > 0 && groups[0].Leader != 0 }
		var fetched atomic.Int64
		f.net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			if !isMember() {
				fetched.Add(1)
			}
			in, err := f.net.open(ctx, t, to, req)
			if err != nil {
				return nil, err
			}
			return stream{tardyReader{in}, in}, nil
		})
		f.join(t)
		for !isMember() && fetched.Load() < 2 {
			f.first.propose("b", 50)
			time.Sleep(30 * time.Second)
		}
		if n := fetched.Load(); n != 1 {
			t.Errorf("%d snapshots were fetched", n)
		}
	})
}

// TestInstallEndsTheFetchOfAnOlderOne: a member was getting a snapshot that nobody has any
// more when it was cut off. With a newer one installed it wants that no longer; else it would
// ask for it until the next one is made, and its group would not rest. The transfer of the newer one is
// cut with the link, and goes on where it was, although the older one is asked for in between.
func TestInstallEndsTheFetchOfAnOlderOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLagging(t, 1)
		var gone, asked atomic.Uint64
		var cut atomic.Bool
		var offset atomic.Int64
		l.net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			if gone.CompareAndSwap(0, req.Ref.Index); req.Ref.Index == gone.Load() {
				asked.Add(1)
				return nil, errors.New("the test says that it is gone")
			}
			if to != l.Nodes[0].ID {
				return nil, errors.New("the test says that it is busy")
			}
			offset.Store(req.Offset)
			in, err := l.net.open(ctx, t, to, req)
			if err == nil && cut.CompareAndSwap(false, true) {
				l.cutOff()
				return stream{io.MultiReader(io.LimitReader(in, 200), cutReader{}), in}, nil
			}
			return in, err
		})
		l.moveOn("a")
		l.Wait(time.Minute, "the third to ask for it", func() bool { return asked.Load() > 0 })
		l.cutOff()
		l.moveOn("b")
		l.Net.Heal()
		l.Wait(time.Minute, "the transfer of the newer one", cut.Load)
		time.Sleep(5 * time.Second)
		l.Net.Heal()
		l.Wait(time.Minute, "the newer one", func() bool { return l.snap(2) == l.snap(0) })
		if offset.Load() == 0 {
			t.Error("the transfer of the newer one began again")
		}
		asked.Store(0)
		l.Wait(time.Minute, "the group to rest", func() bool { return l.behind.Host.Groups()[0].Quiet })
		if n := asked.Load(); n > 0 {
			t.Errorf("it was asked for %d times more", n)
		}
	})
}

// TestSnapshotLostWithItsMaker: a node dies with the only copy of a snapshot that it has
// announced. When it has been replaced, nobody waits for that snapshot any more; nor does the new
// replica that it gets when it is back.
func TestSnapshotLostWithItsMaker(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		var asked atomic.Int64
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.ReplaceAfter, cfg.SessionTimeout = 10*time.Second, 10*time.Second
			net := &faultyNet{Network: cfg.Network}
			net.onFetch(func(context.Context, id.Node, grouppb.FetchRequest) (io.ReadCloser, error) {
				asked.Add(1)
				return nil, errors.New("the test says that it is gone")
			})
			cfg.Network = net
		}
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		j.propose("a", 140)
		c.Wait(time.Minute, "the others to ask for the snapshot", func() bool { return asked.Load() > 1 })
		c.Nodes[0].Stop()
		rests := func(on []*rig.Node) func() bool {
			return func() bool {
				return !slices.ContainsFunc(on, func(n *rig.Node) bool { g, here := n.Host.Group(s); return !here || !g.Status().Quiet })
			}
		}
		c.Wait(3*time.Minute, "the group to rest without that node", rests(c.Nodes[1:]))
		c.Nodes[0].Start()
		subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		c.Wait(5*time.Minute, "the group to rest with it", rests(c.Nodes))
	})
}

// TestSnapshotOfAMakerThatIsGone: a node makes a snapshot, and is replaced. One member has the
// file, and another one does not get it at the first attempt after that. It gets it all the same:
// without it, its log would stay until the next snapshot, which may never be due.
func TestSnapshotOfAMakerThatIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		maker, late := c.Nodes[0], c.Nodes[2]
		var gone time.Time // when the maker was first seen to be; the fetches of one group do not overlap here
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.ReplaceAfter, cfg.SessionTimeout = 10*time.Second, 10*time.Second
			if cfg.Node != late.ID {
				return
			}
			net := &faultyNet{Network: cfg.Network}
			net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
				if _, member := late.Host.Groups()[0].Voters[1]; !member && gone.IsZero() {
					gone = time.Now()
				}
				if !gone.IsZero() && time.Since(gone) > time.Second {
					return net.open(ctx, t, to, req)
				}
				return nil, errors.New("the test says that it is busy")
			})
			cfg.Network = net
		}
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
		j := subscribe(t, maker, api.SubscriptionConfig{Structure: s})
		j.propose("a", 140)
		holds := func(n *rig.Node) uint64 { return n.Host.Groups()[0].Snapshot.Index }
		c.Wait(time.Minute, "another member to have the snapshot", func() bool { return holds(c.Nodes[1]) > 0 })
		maker.Stop()
		c.Wait(2*time.Minute, "the late one to have it too", func() bool { return holds(late) == holds(c.Nodes[1]) })
	})
}

// onlyCopy is a group whose snapshots stay where they are made, until lost is called.
func onlyCopy(t *testing.T, nodes int) (c *rig.Cluster, s id.Structure, lost func(holder *rig.Node)) {
	c = rig.New(t, nodes, 1)
	var free atomic.Bool
	c.Tune = func(cfg *raftgroup.Config) {
		cfg.CompactionTail, cfg.ReplaceAfter = 1, time.Minute
		net := &faultyNet{Network: cfg.Network}
		net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			if !free.Load() {
				return nil, errors.New("the test says that it is busy")
			}
			return net.open(ctx, t, to, req)
		})
		cfg.Network = net
	}
	s = c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
	return c, s, func(holder *rig.Node) {
		time.Sleep(5 * time.Second)
		damage(t, holder, holder.Host.Groups()[0].Snapshot)
		free.Store(true)
	}
}

// TestOnlyCopyOfASnapshotIsLost: the file of the newest snapshot goes bad before another node has
// it, and a member that was away needs a snapshot. Another one is made for it: the group may have
// no more changes, and the member would never catch up.
func TestOnlyCopyOfASnapshotIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, lost := onlyCopy(t, 3)
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		j.propose("a", 10)
		for _, n := range c.Nodes[:2] {
			c.Net.Cut(n.ID, c.Nodes[2].ID)
			c.Net.Cut(c.Nodes[2].ID, n.ID)
		}
		j.propose("b", 140)
		lost(c.Nodes[0])
		c.Net.Heal()
		c.Wait(5*time.Minute, "the member that was away to catch up", func() bool { return c.Nodes[2].Host.Groups()[0].Commits == 150 })
	})
}

// TestOnlyCopyIsLostOnAFollower: the same on a node that does not lead. A program that subscribes
// there afterwards gets all changes, although the group has no more of them.
func TestOnlyCopyIsLostOnAFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, lost := onlyCopy(t, 3)
		holder := c.Nodes[1]
		subscribe(t, holder, api.SubscriptionConfig{Structure: s}).propose("a", 150)
		lost(holder)
		if holder.Host.Groups()[0].IsLeader {
			t.Fatal("it leads")
		}
		late := subscribe(t, holder, api.SubscriptionConfig{Structure: s})
		c.Wait(5*time.Minute, "all changes", func() bool { return late.count() == 150 })
	})
}

// waitsInVain has a node start again, and not read its snapshot, of which it had the only copy.
func waitsInVain(t *testing.T, nodes int) (c *rig.Cluster, s id.Structure, holder *rig.Node) {
	t.Helper()
	c, s, lost := onlyCopy(t, nodes)
	holder = c.Nodes[1]
	subscribe(t, holder, api.SubscriptionConfig{Structure: s}).propose("a", 150)
	lost(holder)
	damageAt(t, holder, holder.Host.Groups()[0].Snapshot, 100) // where its state is, without which no replica starts
	holder.Stop()
	holder.Start()
	if role := holder.Host.Groups()[0].Role; role != api.RoleAwaitingSnapshot {
		t.Fatalf("it is %s", role)
	}
	return c, s, holder
}

// TestReplacedWhileItWaitsForItsSnapshot: its group replaces such a node. A program that subscribes there gets all
// changes, by a new replica.
func TestReplacedWhileItWaitsForItsSnapshot(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, holder := waitsInVain(t, 4)
		c.Wait(5*time.Minute, "another voter in its place", func() bool { _, member := c.Nodes[0].Host.Groups()[0].Voters[2]; return !member })
		late := subscribe(t, holder, api.SubscriptionConfig{Structure: s})
		c.Wait(10*time.Minute, "all changes", func() bool { return late.count() == 150 })
	})
}

// TestSnapshotIsFoundAfterAll: the only other node that has the snapshot is down at first. The transfer takes minutes
// then, and nobody takes the place of the node that waits for it.
func TestSnapshotIsFoundAfterAll(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		holder, other := c.Nodes[1], c.Nodes[2]
		c.Tune = func(cfg *raftgroup.Config) {
			net := &faultyNet{Network: cfg.Network}
			net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
				if cfg.Node != holder.ID && cfg.Node != other.ID {
					return nil, errors.New("the test says that it is busy")
				}
				in, err := net.open(ctx, t, to, req)
				if err != nil || cfg.Node == other.ID {
					return in, err
				}
				return stream{readerFunc(func(p []byte) (int, error) {
					n, err := in.Read(p[:min(len(p), 50)])
					if n > 0 {
						time.Sleep(10 * time.Second)
					}
					return n, err
				}), in}, nil
			})
			cfg.CompactionTail, cfg.Network = 1, net
		}
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
		subscribe(t, holder, api.SubscriptionConfig{Structure: s}).propose("a", 150)
		held := func(n *rig.Node) snapshot.Ref { return n.Host.Groups()[0].Snapshot }
		c.Wait(time.Minute, "both to have the snapshot", func() bool { return held(other).Index > 0 && held(other) == held(holder) })
		other.Stop()
		damageAt(t, holder, held(holder), 100)
		holder.Stop()
		holder.Start()
		time.Sleep(10 * time.Second) // it finds nobody who has it
		other.Start()
		began, replaced := time.Now(), func() bool { return len(c.Nodes[3].Host.Groups()) > 0 }
		c.Wait(time.Hour, "it to go on", func() bool { return replaced() || holder.Host.Groups()[0].Role == api.RoleFollower })
		if took := time.Since(began); replaced() || took < 2*time.Minute {
			t.Errorf("after %s; another node has got a replica: %v", took, replaced())
		}
	})
}

// TestLeavesWhileItWaitsForItsSnapshot: no other node can take its place. It can leave, and comes back with a new replica.
func TestLeavesWhileItWaitsForItsSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, holder := waitsInVain(t, 3)
		if err := vacate(t, holder, 5*time.Minute); err != nil {
			t.Fatal(err)
		}
		holder.Stop()
		holder.SetLeaving(false)
		holder.Start()
		late := subscribe(t, holder, api.SubscriptionConfig{Structure: s, Join: true})
		c.Wait(time.Minute, "all changes", func() bool { return late.count() == 150 })
	})
}

// lacking has the third node lack the newest snapshots of many groups. from says what comes when
// it fetches one, from its maker or from the other member; nil: what that has.
func lacking(t *testing.T, groups int, from func(ctx context.Context, maker bool, s id.Structure) io.Reader) *rig.Cluster {
	c := rig.New(t, 3, 1)
	c.Tune = func(cfg *raftgroup.Config) {
		if cfg.Node != c.Nodes[2].ID {
			return
		}
		net := &faultyNet{Network: cfg.Network}
		net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			if r := from(ctx, to == c.Nodes[0].ID, id.Structure(req.Structure)); r != nil {
				return stream{r, io.NopCloser(nil)}, nil
			}
			return net.open(ctx, t, to, req)
		})
		cfg.Network = net
	}
	c.StartAll()
	for i := range groups {
		s := rig.Structure(uint64(i + 1))
		c.Born(s, 3, api.Options{SnapshotEntries: 20})
		go subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s}).propose("a", 30)
	}
	return c
}

// readerFunc is a reader that a function makes.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// TestSourceThatHangs: the node that made the snapshots, and is asked first, answers nothing. Each group gets its
// own from another one, and does not wait for all those before it to find that out.
func TestSourceThatHangs(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := lacking(t, 40, func(ctx context.Context, maker bool, _ id.Structure) io.Reader {
			if !maker {
				return nil
			}
			return readerFunc(func([]byte) (int, error) { <-ctx.Done(); return 0, ctx.Err() })
		})
		c.Wait(25*time.Second, "a snapshot of each group on the node", func() bool {
			return !slices.ContainsFunc(c.Nodes[2].Host.Groups(), func(st api.GroupStatus) bool { return st.Snapshot.Index == 0 })
		})
	})
}

// TestTransfersThatTakeHours: while some snapshots come byte by byte, others come at once.
func TestTransfersThatTakeHours(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		quick := rig.Structure(9)
		c := lacking(t, 9, func(ctx context.Context, _ bool, s id.Structure) io.Reader {
			if s == quick {
				return nil
			}
			return readerFunc(func(p []byte) (int, error) { time.Sleep(10 * time.Second); return 1, ctx.Err() })
		})
		c.Wait(time.Minute, "the quick one", func() bool { g, _ := c.Nodes[2].Host.Group(quick); return g.Status().Snapshot.Index > 0 })
	})
}

// farHost is a host at the end of a long link, which loses some of the bulk.
type farHost struct {
	rig.Handler
	bulk atomic.Int64
}

func (h *farHost) HandleMessage(from id.Node, m api.Message) {
	if m.Urgent || h.bulk.Add(1)%50 > 0 {
		time.AfterFunc(400*time.Millisecond, func() { h.Handler.HandleMessage(from, m) })
	}
}

// TestCatchUpOverALossyLink: under load, a member far away always lacks the last moments of the
// log. Once it was given a snapshot, what the link loses of them is sent again: if the log went
// with each new snapshot, it would need that one too, and so on.
func TestCatchUpOverALossyLink(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Net.KeepOrder()
		c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail = 1 }
		c.Wrap = func(n *rig.Node) rig.Handler {
			if n == c.Nodes[2] {
				return &farHost{Handler: n.Host}
			}
			return n.Host
		}
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
		near := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		far := subscribe(t, c.Nodes[2], api.SubscriptionConfig{Structure: s})
		for range 12_000 {
			near.sub.Propose() <- []byte("x")
			time.Sleep(2 * time.Millisecond)
		}
		if n := far.loaded(); n > 1 {
			t.Errorf("%d snapshots were needed", n)
		}
	})
}
