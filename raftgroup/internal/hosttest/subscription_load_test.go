package hosttest_test

import (
	"context"
	"errors"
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
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// damage flips a bit in the user's bytes of a snapshot that a node holds.
func damage(t *testing.T, n *rig.Node, ref snapshot.Ref) {
	t.Helper()
	damageAt(t, n, ref, ref.Size-150)
}

func damageAt(t *testing.T, n *rig.Node, ref snapshot.Ref, offset int64) {
	t.Helper()
	name := fmt.Sprintf("snapshots/%016x/%016x-%016x-%x.snap", 1, ref.Commits, ref.Index, ref.Checksum)
	if err := n.FS.FlipBit(name, offset, 1); err != nil {
		t.Fatal(err)
	}
}

// held waits until all nodes hold a snapshot of more than so many commits.
func held(c *rig.Cluster, commits uint64) snapshot.Ref {
	c.T.Helper()
	c.Wait(time.Minute, "a snapshot everywhere", func() bool {
		for _, n := range c.Nodes {
			if n.Host.Groups()[0].Snapshot.Commits <= commits {
				return false
			}
		}
		return true
	})
	return c.Nodes[len(c.Nodes)-1].Host.Groups()[0].Snapshot
}

// TestLoadOfDamagedSnapshot: the file of a load turns out to be damaged inside
// the consumer's call. The call goes on until the file is fetched again; it
// does not fail, since the commits that follow would not fit to the consumer's
// state.
func TestLoadOfDamagedSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail = 1000 }
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		first.propose("a", 120)
		ref := held(c, 0)
		damage(t, c.Nodes[2], ref)
		late := subscribe(t, c.Nodes[2], api.SubscriptionConfig{Structure: s})
		c.Wait(time.Minute, "the load", func() bool { return late.count() == 120 })
		first.propose("b", 10)
		c.Wait(time.Minute, "what follows", func() bool { return late.count() == 130 })
		same(t, first, late)
		if len(late.errors()) == 0 {
			t.Error("the damage was not reported")
		}
		c.Wait(time.Minute, "the file to be whole again", func() bool { return c.Nodes[2].Snapshots.Verify(1, ref) == nil })
	})
}

// TestServedSnapshotIsMended: a node asks for a snapshot whose file has gone bad where
// it is asked for. That node gets it again, before the last good one is lost too. Who had asked before,
// and reads slowly, meets the damage when another copy has replaced the file: that one stays.
func TestServedSnapshotIsMended(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		first.propose("a", 120)
		ref, key := held(c, 0), c.Nodes[2].Host.Groups()[0].Group
		damage(t, c.Nodes[2], ref)
		req := grouppb.FetchRequest{Structure: s[:], Birth: key.Incarnation.Birth, Ref: grouplog.EncodeRef(ref)}
		body, err := req.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		slow, to := io.Pipe()
		served := make(chan error, 1)
		go func() {
			err := c.Nodes[2].Host.HandleStream(t.Context(), c.Nodes[0].ID, body, to)
			to.Close()
			served <- err
		}()
		time.Sleep(time.Second)
		for _, n := range c.Nodes[:2] { // nobody can give it at first
			c.Net.Cut(n.ID, c.Nodes[2].ID)
			c.Net.Cut(c.Nodes[2].ID, n.ID)
		}
		var bad *snapshot.DamageError
		if err := c.Nodes[2].Host.HandleStream(t.Context(), c.Nodes[1].ID, body, io.Discard); !errors.As(err, &bad) {
			t.Errorf("served: %v", err)
		}
		time.Sleep(time.Minute)
		c.Net.Heal()
		c.Wait(time.Minute, "the file to be whole again", func() bool { return c.Nodes[2].Snapshots.Verify(1, ref) == nil })
		_, _ = io.Copy(io.Discard, slow)
		if err := <-served; !errors.As(err, &bad) {
			t.Errorf("served slowly: %v", err)
		}
		time.Sleep(5 * time.Second)
		aside := slices.DeleteFunc(snapshotNames(t, c.Nodes[2]), func(name string) bool { return !strings.HasSuffix(name, ".bad") })
		if len(aside) != 1 {
			t.Errorf("set aside: %q", aside)
		}
	})
}

// TestLoadFallsBackToNewer: a load waits for its consumer while a newer
// snapshot takes the place of its file, and the file goes bad. The consumer gets
// the newer one, and no commit that is in it.
func TestLoadFallsBackToNewer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail = 1000 }
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		first.propose("a", 120)
		ref := held(c, 0)
		late := newJournal(t)
		late.gate = make(chan struct{}) // the nil waits
		late.subscribe(c.Nodes[2], api.SubscriptionConfig{Structure: s})
		time.Sleep(time.Second)
		first.propose("b", 120)
		held(c, ref.Commits)
		damage(t, c.Nodes[2], ref)
		close(late.gate)
		c.Wait(time.Minute, "all commits", func() bool { return late.count() >= 240 })
		time.Sleep(5 * time.Second)
		same(t, first, late)
	})
}

// TestBaseTooLarge: a first provider that brings more than an entry can hold is
// told so, and asked again; with less, the structure begins.
func TestBaseTooLarge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		s := c.Born(rig.Structure(9), 3, api.Options{})
		large := make([]byte, 32<<20+1)
		calls := 0
		j := newJournal(t, "base")
		j.subscribe(c.Nodes[0], api.SubscriptionConfig{Structure: s, Provider: func() ([]byte, error) {
			if calls++; calls <= 3 {
				return large, nil
			}
			return j.provide()
		}})
		j.propose("a", 10)
		c.Wait(time.Minute, "the base and ten commits", func() bool { return j.count() == 11 })
		other := subscribe(t, c.Nodes[1], api.SubscriptionConfig{Structure: s})
		c.Wait(time.Minute, "the same elsewhere", func() bool { return other.count() == 11 })
		same(t, j, other)
		errs := j.errors()
		if len(errs) != 3 {
			t.Errorf("%d errors: %v", len(errs), errs)
		}
		for _, err := range errs {
			if !errors.Is(err, api.ErrBaseTooLarge) {
				t.Error(err)
			}
		}
	})
}

// TestSubscribeBehindAnUnnamedSnapshot: the frame that names a snapshot and lets
// go of the log before it is durable, and the replica has not heard so. Who
// begins to read in between finds neither; it waits, and nothing is wrong.
func TestSubscribeBehindAnUnnamedSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		var log *faultyLog
		c.Tune = func(cfg *raftgroup.Config) {
			log = &faultyLog{Log: c.Nodes[0].Log}
			cfg.Log, cfg.CompactionTail = log, 1
		}
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 20})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		log.silence(func(u wal.Update) bool { return u.Compact != nil })
		for range 40 {
			first.propose("a", 1)
			time.Sleep(100 * time.Millisecond)
		}
		c.Wait(time.Minute, "the frame of a snapshot", func() bool { return log.unanswered() > 0 })
		late := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		time.Sleep(5 * time.Second)
		log.speak()
		c.Wait(time.Minute, "all changes", func() bool { return first.count() == 40 && late.count() == 40 })
		same(t, first, late)
		if errs := late.errors(); len(errs) > 0 {
			t.Errorf("errors: %v", errs)
		}
	})
}

// TestLaggingConsumerDoesNotGoBack: the frame that names the second snapshot, and lets go of the log before
// it, is durable, and the replica has not heard so. Who reads what is gone must not be given the first
// snapshot, which is older than what it has.
func TestLaggingConsumerDoesNotGoBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		n := c.Nodes[0]
		var log *faultyLog
		c.Tune = func(cfg *raftgroup.Config) {
			log = &faultyLog{Log: n.Log}
			cfg.Log, cfg.CompactionTail = log, 1
		}
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 20})
		fast, slow := newLedger(t).subscribe(n, s), newLedger(t).subscribe(n, s)
		propose := func(changes int) {
			for range changes {
				if _, err := fast.sub.ProposeAndWait(t.Context(), []byte("a")); err != nil {
					t.Fatal(err)
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		propose(25)
		c.Wait(time.Minute, "a snapshot", func() bool { return n.Host.Groups()[0].Snapshot.Index > 0 && slow.count() == 25 })
		goOn := make(chan struct{})
		slow.holdAt(goOn)
		log.silence(func(u wal.Update) bool { return u.Compact != nil })
		defer log.speak()
		for log.unanswered() == 0 {
			if err := fast.sub.Send(t.Context(), []byte("b")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		has := slow.count()
		close(goOn)
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			if now := slow.count(); now < has {
				t.Fatalf("the consumer had %d changes, and has %d", has, now)
			} else {
				has = now
			}
		}
		log.speak()
		c.Wait(time.Minute, "all changes", func() bool { return slow.count() == fast.count() })
		sameLedgers(t, fast, slow)
	})
}

// TestConsumerKeepsItsStateUnderAnotherReplica: a nil waits for its consumer, and meanwhile the replica with the
// snapshot that was to be loaded is gone, and the next one has an older one. The consumer must not go back to that.
func TestConsumerKeepsItsStateUnderAnotherReplica(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, blocks := range []bool{false, true} {
		t.Run(fmt.Sprintf("provider blocks %v", blocks), func(t *testing.T) {
			t.Parallel()
			testConsumerKeepsItsState(t, blocks)
		})
	}
}

// With blocks, the provider, which is asked for that state, does not return before its node is shut down.
func testConsumerKeepsItsState(t *testing.T, blocks bool) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 1)
		leader, n, net := c.Nodes[0], c.Nodes[1], &faultyNet{}
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.CompactionTail = 1
			if cfg.Node == leader.ID {
				net.Network, cfg.Network = cfg.Network, net
			}
		}
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1, SnapshotEntries: 100})
		join := func() {
			t.Helper()
			if err := n.Host.Join(s, leader.ID); err != nil {
				t.Fatal(err)
			}
			c.Wait(time.Minute, "a learner", func() bool { g, ok := n.Host.Group(s); return ok && g.Status().Role == "learner" })
		}
		join()
		fast, slow := subscribe(t, n, api.SubscriptionConfig{Structure: s}), newJournal(t)
		sent := 0
		propose := func(changes int) {
			for range changes {
				fast.sub.Propose() <- fmt.Appendf(nil, "%08192d", sent)
				sent++
				time.Sleep(time.Millisecond)
			}
			c.Wait(time.Minute, "its changes", func() bool { return fast.count() == sent })
		}
		propose(1)
		time.Sleep(10 * time.Minute) // until the log is not kept for the new replica any more
		var err error
		var block atomic.Bool
		down := make(chan struct{})
		provide := func() ([]byte, error) {
			if block.Load() {
				<-down
			}
			return slow.provide()
		}
		if slow.sub, err = n.Host.Subscribe(api.SubscriptionConfig{Structure: s, Provider: provide}); err != nil {
			t.Fatal(err)
		}
		next := func() []byte { // this goroutine is the consumer
			select {
			case p := <-slow.sub.Commits():
				if p != nil {
					slow.lines = append(slow.lines, string(p))
				}
				return p
			case <-time.After(time.Minute):
				t.Fatalf("the consumer has %d changes, and nothing comes", slow.count())
				return nil
			}
		}
		propose(119)
		held := func(n *rig.Node) uint64 { return n.Host.Groups()[0].Snapshot.Commits }
		c.Wait(time.Minute, "a snapshot on both", func() bool { return held(leader) > 0 && held(n) > 0 })
		net.onFetch(func(context.Context, id.Node, grouppb.FetchRequest) (io.ReadCloser, error) {
			return nil, errors.New("the WAN is slow")
		})
		for slow.count() < 120 {
			if next() == nil {
				slow.load()
			}
		}
		propose(400)
		time.Sleep(5 * time.Second)
		for next() != nil {
		}
		has := slow.count()
		if has <= int(held(leader)) || has >= int(held(n)) {
			t.Fatalf("the consumer has %d changes, the snapshots %d and %d", has, held(leader), held(n))
		}
		if err := removeReplica(n.Host, s); err != nil {
			t.Fatal(err)
		}
		join()
		if blocks {
			block.Store(true)
			loaded := make(chan struct{})
			go func() {
				defer close(loaded)
				_, _ = slow.sub.Consume() // what it returns is too late
			}()
			synctest.Wait()
			n.Stop()
			close(down)
			<-loaded
			return
		}
		slow.load()
		if now := slow.count(); now < has {
			t.Errorf("the consumer had %d changes, and has %d", has, now)
		}
		go slow.serve()
		propose(10)
		c.Wait(time.Minute, "all changes", func() bool { return slow.count() == sent })
		same(t, fast, slow)
	})
}

// TestLoadOfUnreadableSnapshot: the same where the disk cannot read a part of the file any more. The file stays
// until another copy replaces it: the next read might succeed, and it might be the last one that there is.
func TestLoadOfUnreadableSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail = 1000 }
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 100})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		first.propose("a", 120)
		ref := held(c, 0)
		c.Wait(time.Minute, "a copy at the third", func() bool { return c.Nodes[2].Snapshots.Verify(1, ref) == nil })
		var mu sync.Mutex
		replaced := false
		c.Nodes[2].FS.SetFault(func(op memfs.Op, name string, _, n int64) error {
			mu.Lock()
			defer mu.Unlock()
			replaced = replaced || op == memfs.OpRename && strings.HasSuffix(name, ".part")
			if op == memfs.OpRead && strings.HasSuffix(name, ".snap") && n > ref.Size/2 && !replaced { // the changes, and not the head
				return syscall.EIO
			}
			return nil
		})
		late := subscribe(t, c.Nodes[2], api.SubscriptionConfig{Structure: s})
		c.Wait(time.Minute, "the load", func() bool { return late.count() == 120 })
		same(t, first, late)
		mu.Lock()
		defer mu.Unlock()
		if !replaced {
			t.Error("no other copy was needed")
		}
	})
}

// TestRoomForAnotherCopy: a follower's disk has room for two snapshots, and cannot read the newest any more.
// The older one makes room for another copy of that: else who subscribes there would wait until the next one
// is due, which may be never.
func TestRoomForAnotherCopy(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const state = 8 << 20
		c, _ := holdingTwo(t, state)
		time.Sleep(30 * time.Second) // until the log has let go of what is in them
		n := c.Nodes[1]
		n.Log.Yield()
		n.FS.SetCapacity(n.FS.Used() + int64(n.Log.Reserve())*5/4 + state/2)
		var replaced atomic.Bool
		n.FS.SetFault(func(op memfs.Op, name string, off, _ int64) error {
			switch {
			case op == memfs.OpRename && strings.HasSuffix(name, ".part"):
				replaced.Store(true)
			case op == memfs.OpRead && strings.HasSuffix(name, ".snap") && off > state/4 && off < state/2 && !replaced.Load():
				return syscall.EIO
			}
			return nil
		})
		newBulky(t, n, rig.Structure(9), state)
		c.Wait(time.Minute, "another copy", replaced.Load)
	})
}

// TestShutdownCutsALoadShort: the disk would take a minute for the rest of a snapshot that is being loaded.
func TestShutdownCutsALoadShort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		n, s := c.Nodes[0], c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 10})
		first := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		first.propose(strings.Repeat("a", 1<<20), 10)
		c.Wait(time.Minute, "a snapshot", func() bool { return held(c, 0).Size > 10<<20 })
		n.FS.SetFault(func(op memfs.Op, name string, _, size int64) error {
			if op == memfs.OpRead && strings.HasSuffix(name, ".snap") {
				time.Sleep(time.Duration(size) * 6 * time.Second >> 20)
			}
			return nil
		})
		sub, err := n.Host.Subscribe(api.SubscriptionConfig{Structure: s, Provider: newJournal(t).provide})
		if err != nil {
			t.Fatal(err)
		}
		<-sub.Commits()
		loaded := make(chan error, 1)
		go func() { _, err := sub.Consume(); loaded <- err }()
		synctest.Wait()
		began := time.Now()
		n.Stop()
		if took, err := time.Since(began), <-loaded; took > 10*time.Second || !errors.Is(err, api.ErrClosed) {
			t.Errorf("the shutdown took %v, and the load came to %v", took, err)
		}
	})
}
