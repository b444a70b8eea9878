package hosttest_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// holdingTwo is a structure whose leader, the first node, holds two snapshots of so many bytes. The next one
// is due when half as much was written.
func holdingTwo(t *testing.T, state int) (*rig.Cluster, *bulky) {
	c := rig.New(t, 3, 1)
	c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail, cfg.CompactionBytes = 1, 1<<20 }
	s := rig.Structure(9)
	c.Born(s, 3, api.Options{SnapshotBytes: 1 << 20})
	b := newBulky(t, c.Nodes[0], s, state)
	b.write(state/4, 5*time.Second)
	return c, b
}

// noRoomForSnapshots is a disk on which no file of a snapshot can be begun.
func noRoomForSnapshots(op memfs.Op, name string, _, _ int64) error {
	if op == memfs.OpCreate && strings.HasPrefix(name, "snapshots") {
		return vfs.ErrNoSpace
	}
	return nil
}

// limit leaves so many bytes of a node's disk to snapshots and to what the log grows by.
func limit(n *rig.Node, room int64) {
	n.Log.Yield()
	n.FS.SetCapacity(n.FS.Used() + int64(n.Log.Reserve())*5/4 + room)
}

// onComplete has do called once, when the next snapshot that a node makes has its name, and nobody knows yet.
func onComplete(n *rig.Node, do func()) {
	var named atomic.Bool
	var once sync.Once
	n.FS.SetFault(func(op memfs.Op, name string, _, _ int64) error {
		switch {
		case !strings.HasPrefix(name, "snapshots/"):
		case op == memfs.OpRename:
			named.Store(true)
		case op == memfs.OpSyncDir && named.Load():
			once.Do(do)
		}
		return nil
	})
}

// TestSnapshotWithoutRoomIsAskedForAgain: for a moment the leader's disk has no room for the snapshot
// that is due. The next one is asked for soon: while nobody makes one, the log grows, and takes the room
// that is there again.
func TestSnapshotWithoutRoomIsAskedForAgain(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, b := holdingTwo(t, 4<<20)
		leader := c.Nodes[0]
		before := leader.Host.Groups()[0].Snapshot.Index
		leader.FS.SetFault(noRoomForSnapshots)
		b.write(1<<20, 3*time.Second)
		leader.FS.SetFault(nil)
		c.Wait(5*time.Second, "a snapshot", func() bool { return leader.Host.Groups()[0].Snapshot.Index > before })
	})
}

// TestRoomOfTheLastSnapshotButOne: disks have room for two snapshots, and not for a third one beside
// them. The older one makes room: else the log would not be let go of any more, and fill the disks for good.
// That goes for one, too, that a subscriber was to load which never comes for it.
func TestRoomOfTheLastSnapshotButOne(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const state = 16 << 20
		c, b := holdingTwo(t, state)
		never := api.SubscriptionConfig{Structure: rig.Structure(9), Provider: func() ([]byte, error) { return nil, nil }}
		if _, err := c.Nodes[1].Host.Subscribe(never); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		for _, n := range c.Nodes {
			limit(n, state*9/8)
		}
		for range 5 {
			before := c.Nodes[0].Host.Groups()[0].Snapshot.Index
			b.write(state/4, 3*time.Second)
			for _, n := range c.Nodes {
				if st := n.Host.Groups()[0]; st.Snapshot.Index == before || st.DiskFull {
					t.Fatalf("%s holds snapshot %d still; its disk is full: %t", n.DataCenter, before, st.DiskFull)
				}
			}
		}
	})
}

// TestSnapshotOfAStateThatHasGrown: a state has grown by half when its next snapshot is due. There is room for that
// where the last but one is, and not beside it.
func TestSnapshotOfAStateThatHasGrown(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const state = 16 << 20
		c, b := holdingTwo(t, state)
		leader := c.Nodes[0]
		before := leader.Host.Groups()[0].Snapshot.Index
		c.Wait(time.Minute, "it everywhere", func() bool {
			return !slices.ContainsFunc(c.Nodes, func(n *rig.Node) bool { return n.Host.Groups()[0].Snapshot.Index < before })
		})
		b.state.Store(state * 3 / 2)
		var begun sync.Once
		leader.FS.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			if op == memfs.OpCreate && strings.HasPrefix(name, "snapshots") {
				begun.Do(func() {
					for _, n := range c.Nodes {
						limit(n, state*11/8)
					}
				})
			}
			return nil
		})
		b.write(state/4, 2500*time.Millisecond)
		c.Wait(5*time.Minute, "the next one everywhere", func() bool {
			return !slices.ContainsFunc(c.Nodes, func(n *rig.Node) bool { return n.Host.Groups()[0].Snapshot.Index <= before })
		})
	})
}

// TestRoomForASnapshotComesLate: a node has no room for the newest snapshot, for minutes. It gets that one when there
// is: the next one may never be due, and its log would stay.
func TestRoomForASnapshotComesLate(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, b := holdingTwo(t, 4<<20)
		leader, full := c.Nodes[0], c.Nodes[2]
		before := leader.Host.Groups()[0].Snapshot.Index
		full.FS.SetFault(noRoomForSnapshots)
		b.write(1<<20, 3*time.Second)
		time.Sleep(2 * time.Minute)
		full.FS.SetFault(nil)
		newest := leader.Host.Groups()[0].Snapshot
		if newest.Index == before {
			t.Fatal("no snapshot was made")
		}
		c.Wait(time.Minute, "the newest one there", func() bool { return full.Host.Groups()[0].Snapshot == newest })
	})
}

// TestUnreadableSnapshotWithoutRoom: a node starts again and cannot read its newest snapshot. There is room for another
// copy where the last but one is, and not beside both.
func TestUnreadableSnapshotWithoutRoom(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const state = 16 << 20
		c, _ := holdingTwo(t, state)
		n := c.Nodes[2]
		role := func() api.Role { return n.Host.Groups()[0].Role }
		newest := c.Nodes[0].Host.Groups()[0].Snapshot
		c.Wait(time.Minute, "it there", func() bool { return n.Host.Groups()[0].Snapshot == newest })
		limit(n, state/2)
		n.Stop()
		var copied atomic.Bool
		n.FS.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			switch {
			case op == memfs.OpRename && strings.HasSuffix(name, ".part"):
				copied.Store(true)
			case op == memfs.OpRead && strings.HasSuffix(name, fmt.Sprintf("-%x.snap", newest.Checksum)) && !copied.Load():
				return syscall.EIO
			}
			return nil
		})
		n.Start()
		if role() != api.RoleAwaitingSnapshot {
			t.Fatalf("it is %s", role())
		}
		c.Wait(5*time.Minute, "it to go on", func() bool { return role() == api.RoleFollower })
	})
}

// TestSnapshotSurvivesARestartWithoutRoom: the only node dies after a snapshot is complete and before its
// log names it. What it replays asks for that snapshot, and there is room for no other one: the file that is
// there must not make room for itself.
func TestSnapshotSurvivesARestartWithoutRoom(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const state = 4 << 20
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail, cfg.CompactionBytes = 1, 1<<20 }
		n, s := c.Nodes[0], rig.Structure(9)
		c.Born(s, 1, api.Options{SnapshotBytes: 1 << 20})
		b := newBulky(t, n, s, state)
		b.write(state/4, 5*time.Second)
		limit(n, state)
		recordBefore := storedRecord(t, n.FS)
		var mu sync.Mutex
		var deaths []*memfs.FS
		complete := false
		n.FS.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case op == memfs.OpSyncDir && strings.HasPrefix(name, "snapshots/"):
				complete = true
			case complete && len(deaths) < 6 && op == memfs.OpSync:
				deaths = append(deaths, n.FS.CrashClone(memfs.KeepAll))
			}
			return nil
		})
		before := n.Host.Groups()[0].Snapshot.Index
		b.write(state/4, 5*time.Second)
		n.FS.SetFault(nil)
		mu.Lock()
		defer mu.Unlock()
		made := n.Host.Groups()[0].Snapshot.Index
		if made == before || len(deaths) < 6 {
			t.Fatalf("snapshot %d after %d, %d deaths", made, before, len(deaths))
		}
		found := false // by one whose log has the announcement, and not yet the name
		for _, fs := range deaths {
			isNamed := !bytes.Equal(storedRecord(t, fs), recordBefore)
			n.Stop()
			n.FS = fs
			n.Start()
			time.Sleep(time.Minute)
			found = found || !isNamed && n.Host.Groups()[0].Snapshot.Index == made
		}
		if !found {
			t.Errorf("snapshot %d has made room for itself", made)
		}
	})
}

// storedRecord returns the record of the only replica on a disk, which names its snapshot.
// A started host cannot tell: its replay may have changed the record before it is asked.
func storedRecord(t *testing.T, fs *memfs.FS) []byte {
	log, err := wal.Open(wal.Options{FS: fs.CrashClone(memfs.KeepAll), Dir: "wal", Cold: wal.NewMemCold()})
	if err != nil {
		t.Fatal(err)
	}
	record := log.Groups()[0].Meta
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	return record
}

// TestSnapshotThatNothingNamesMakesRoom: the only node holds one snapshot. It dies when the next one is complete,
// before the log has heard of it, so nothing ever will name that file. There is no room for a third one.
func TestSnapshotThatNothingNamesMakesRoom(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const state = 16 << 20
	play := func(t *testing.T, room int64, next int) {
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail, cfg.CompactionBytes = 1, 1<<20 }
		n, s := c.Nodes[0], rig.Structure(9)
		c.Born(s, 1, api.Options{SnapshotBytes: 1 << 20})
		snap := func() uint64 { return n.Host.Groups()[0].Snapshot.Index }
		b := newBulky(t, n, s, state)
		b.write(1<<20, 1500*time.Millisecond)
		c.Wait(10*time.Second, "the first", func() bool { return snap() > 0 })
		first := snap()
		limit(n, room)
		var dead atomic.Pointer[memfs.FS]
		onComplete(n, func() { dead.Store(n.FS.CrashClone(memfs.KeepAll)) })
		b.write(state/4, 2500*time.Millisecond)
		c.Wait(10*time.Second, "the second", func() bool { return dead.Load() != nil })
		n.Stop()
		n.FS = dead.Load()
		n.Start()
		if snap() != first {
			t.Fatalf("the log names snapshot %d", snap())
		}
		newBulky(t, n, s, next)
		c.Wait(2*time.Minute, "another one", func() bool { return snap() > first })
	}
	synctest.Test(t, func(t *testing.T) { play(t, state*9/4, state) })
	synctest.Test(t, func(t *testing.T) { play(t, state*13/4, 2*state) }) // there would be for one like the last
}

// TestSnapshotThatWasNotAnnouncedMakesRoom: a leader is cut off when it has made a snapshot, and the others make
// another one. That is what it needs when it is back, and it has no room for both.
func TestSnapshotThatWasNotAnnouncedMakesRoom(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const state = 16 << 20
		c, b := holdingTwo(t, state)
		newBulky(t, c.Nodes[1], rig.Structure(9), state)
		time.Sleep(5 * time.Second)
		for _, n := range c.Nodes {
			limit(n, state*9/8)
		}
		snap := func(node int) uint64 { return c.Nodes[node].Host.Groups()[0].Snapshot.Index }
		before := snap(1)
		onComplete(c.Nodes[0], func() {
			c.Partition(c.Nodes[:1], c.Nodes[1:])
			b.ended.Store(true) // what is proposed now would be proposed again and again, and fill the log
		})
		b.write(state/4, 2500*time.Millisecond)
		c.Wait(5*time.Minute, "another snapshot without the leader", func() bool { return snap(1) > before })
		if snap(0) != before {
			t.Fatalf("the leader that was cut off holds snapshot %d", snap(0))
		}
		c.Partition(c.Nodes)
		c.Wait(2*time.Minute, "the same snapshot there", func() bool { return snap(0) >= snap(1) })
	})
}

// TestJoinWithoutRoomKeepsNoLog: a node has no room for the snapshot that its replica is to begin with, and
// asks for one again and again. The others let go of their log all the same: it would fill their disks for good.
func TestJoinWithoutRoomKeepsNoLog(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail, cfg.CompactionBytes = 1, 1<<20 }
		leader, full, s := c.Nodes[0], c.Nodes[1], rig.Structure(9)
		leader.Start()
		c.Born(s, 1, api.Options{Voters: 1, SnapshotBytes: 1 << 20})
		b := newBulky(t, leader, s, 1<<20)
		b.write(1<<20, 5*time.Second)
		time.Sleep(5 * time.Second)
		before := leader.Host.Groups()[0].Snapshot.Index // what the other one is to begin with
		full.FS.SetFault(noRoomForSnapshots)
		full.Start()
		if err := full.Host.Join(s, leader.ID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		b.write(1<<20, 20*time.Second)
		if first, err := leader.Log.FirstIndex(1); err != nil || before == 0 || first <= before+1 {
			t.Errorf("the log begins at %d still, behind snapshot %d: %v", first, before, err)
		}
		if n := len(full.Host.Groups()); n > 0 {
			t.Errorf("%d replicas on the full disk", n)
		}
	})
}

// TestJoinSlowerThanTheNextSnapshot: the leader's disk has room for two snapshots, and for a third one beside
// them at most. While a new replica gets the newest, the next one is made. The replica goes on behind the one it has got: else
// it would begin anew with the next, and on a busy structure again and again, and never be there.
func TestJoinSlowerThanTheNextSnapshot(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const state = 16 << 20
	for _, room := range []int64{state * 9 / 8, state * 14 / 8} {
		t.Run(fmt.Sprint(room), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { testJoinSlowerThanTheNextSnapshot(t, state, room) })
		})
	}
}

func testJoinSlowerThanTheNextSnapshot(t *testing.T, state int, room int64) {
	c := rig.New(t, 2, 1)
	leader, joiner, s := c.Nodes[0], c.Nodes[1], rig.Structure(9)
	isMember := func() bool { groups := joiner.Host.Groups(); return len(groups) > 0 && groups[0].Leader != 0 }
	var fetched atomic.Int64
	c.Tune = func(cfg *raftgroup.Config) {
		cfg.CompactionTail, cfg.CompactionBytes = 1, 1<<20
		if cfg.Node != joiner.ID {
			return
		}
		net := &faultyNet{Network: cfg.Network}
		net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			if !isMember() {
				fetched.Add(1)
				for leader.Host.Groups()[0].Snapshot.Index <= req.Ref.Index && ctx.Err() == nil {
					time.Sleep(100 * time.Millisecond)
				}
			}
			return net.open(ctx, t, to, req)
		})
		cfg.Network = net
	}
	leader.Start()
	c.Born(s, 1, api.Options{Voters: 1, SnapshotBytes: 1 << 20})
	b := newBulky(t, leader, s, state)
	b.write(state/4, 5*time.Second)
	b.write(3<<20, time.Second) // the next one is due soon
	limit(leader, room)
	joiner.Start()
	if err := joiner.Host.Join(s, leader.ID); err != nil {
		t.Fatal(err)
	}
	for !isMember() && fetched.Load() < 2 {
		b.write(state/4, 500*time.Millisecond)
	}
	if n := fetched.Load(); n != 1 {
		t.Fatalf("%d snapshots were fetched", n)
	}
	if r := joiner.Host.Groups()[0].Replica; r != 2 {
		t.Errorf("the new replica is number %d", r)
	}
}
