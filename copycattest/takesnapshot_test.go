package copycattest_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/sharded"
)

var tallyID = copycat.NamedID("tally")

// cappedSum adds the changes up to a cap. A version with a lower cap gets another sum if it replays the log.
func cappedSum(limit int) copycat.TypedMachine[int, int, int] {
	return copycat.TypedMachine[int, int, int]{Apply: func(sum *int, n int, _ copycat.Commit) int {
		*sum += min(n, limit)
		return *sum
	}}
}

// addCapped subscribes that program, adds a number, and returns the sum.
func addCapped(t *testing.T, cc copycat.CopyCat, limit, n int) (*copycat.Typed[int, int, int], int) {
	t.Helper()
	sub := got(cappedSum(limit).Subscribe(within(t, time.Minute), cc, tallyID))(t)
	return sub, got(sub.Propose(within(t, time.Minute), n))(t)
}

// expectTake calls TakeSnapshot, and checks its result and parts of the error's text.
func expectTake(t *testing.T, cc copycat.CopyCat, id *copycat.ID, want error, parts ...string) {
	t.Helper()
	err := copycat.TakeSnapshot(within(t, time.Minute), cc, id)
	if !errors.Is(err, want) {
		t.Fatalf("TakeSnapshot returned %v, want %v", err, want)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("the error lacks %q: %v", part, err)
		}
	}
}

// expectHeld checks that the replicas on some nodes hold a snapshot of at least so many commits.
func expectHeld(t *testing.T, c *copycattest.Simulation, id *copycat.ID, commits uint64, nodes ...int) {
	t.Helper()
	for _, node := range nodes {
		if s, _ := c.Node(node).DataStructureStatus(id); s.Snapshot < commits {
			t.Errorf("node %d holds a snapshot of %d commits, want %d", node, s.Snapshot, commits)
		}
	}
}

func TestTakeSnapshotBeforeADeploy(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		old, _ := addCapped(t, c.Node(0), 100, 70)
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))
		c.Crash(2)
		expectTake(t, got(copycat.Existing(c.Node(1)))(t), tallyID, copycat.ErrReplicaAway, c.Node(2).Status().NodeName)
		expectHeld(t, c, tallyID, 1, 0, 1)

		// The second call needs no subscriber, because nothing has changed.
		check(t, old.Unsubscribe(t.Context()))
		expectTake(t, c.Start(2), tallyID, nil)
		if _, sum := addCapped(t, c.Node(2), 10, 0); sum != 70 {
			t.Errorf("the new version has the sum %d, so it has replayed the old change", sum)
		}
	})
}

func TestTakeSnapshotArguments(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		cc, ctx := c.Node(0), t.Context()
		expectTake(t, cc, nil, copycat.ErrMalformedID)
		expectTake(t, cc, tallyID, copycat.ErrUnknownStructure)
		expectTake(t, struct{ copycat.CopyCat }{cc}, tallyID, errors.ErrUnsupported)

		keeper := got(copycat.KeepOpen(ctx, cc, func(_ context.Context, kept copycat.CopyCat) (*copycat.Typed[int, int, int], error) {
			sub, _ := addCapped(t, kept, 100, 1)
			return sub, copycat.TakeSnapshot(ctx, kept, tallyID)
		}))(t)
		expectHeld(t, c, tallyID, 1, 0)
		check(t, keeper.Close(ctx))

		check(t, cc.DeleteDataStructure(ctx, tallyID))
		expectTake(t, cc, tallyID, copycat.ErrDeleted)
		check(t, cc.CreateDataStructure(ctx, tallyID))
		expectTake(t, cc, tallyID, nil) // it has no changes
		sub, _ := addCapped(t, cc, 100, 1)
		check(t, sub.Unsubscribe(ctx))
		expectTake(t, cc, tallyID, copycat.ErrNoSnapshot, "no running program")
		c.Stop(0)
		expectTake(t, cc, tallyID, copycat.ErrClosed)
	})
}

// serveChannels subscribes without a handle, and returns the propose channel. The program keeps no state of its own.
func serveChannels(t *testing.T, cc copycat.CopyCat, provider copycat.SnapshotProvider) chan<- []byte {
	t.Helper()
	proposals, commits, _, consume, err := cc.SubscribeToDataStructure(tallyID, provider)
	check(t, err)
	go func() {
		for change := range commits {
			if change == nil {
				_, _ = consume() // it fails only at shutdown
			}
		}
	}()
	return proposals
}

// write commits a change without a copy, and unsubscribes.
func write(t *testing.T, cc copycat.CopyCat, change []byte) {
	t.Helper()
	writer := got(copycat.SubscribeToDataStructureWith(t.Context(), cc, tallyID, nil))(t)
	check(t, writer.Propose(t.Context(), change))
	check(t, writer.Unsubscribe(t.Context()))
}

func TestTakeSnapshotNamesEachRefusal(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		type noted struct{ Note string }
		ctx := t.Context()
		write(t, c.Node(0), []byte("{}")) // so that the structure is not of the TypedMachine's kind
		got(copycat.TypedMachine[struct{}, struct{}, bool]{
			Apply: func(*struct{}, struct{}, copycat.Commit) bool { return true },
		}.Subscribe(ctx, c.Node(0), tallyID))(t)
		var asked atomic.Int32
		serveChannels(t, c.Node(1), func() ([]byte, error) { asked.Add(1); return nil, errors.New("out of ink") })
		serveChannels(t, c.Node(2), func() ([]byte, error) { return nil, nil }) <- got(copycat.DefaultCodec[noted]().Encode(noted{"new"}))(t)
		time.Sleep(5 * time.Second)

		asked.Store(0)
		expectTake(t, c.Node(0), tallyID, copycat.ErrNoSnapshot, "incomplete", "out of ink", "empty")
		time.Sleep(time.Minute)
		if s, _ := c.Node(0).DataStructureStatus(tallyID); s.Snapshot != 0 || !s.Quiet || asked.Load() != 1 {
			t.Errorf("after the failed call: a snapshot of %d commits, quiesced: %t, %d calls of the provider", s.Snapshot, s.Quiet, asked.Load())
		}
	})
}

func TestTakeSnapshotAwaitsASubscriptionThatIsOpening(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		write(t, c.Node(0), []byte("1"))
		c.SlowDisk(0, 200*time.Millisecond)
		c.SlowDisk(1, 200*time.Millisecond)
		serveChannels(t, c.Node(2), copycat.AllowEmpty(func() ([]byte, error) { return []byte("state"), nil }))
		expectTake(t, c.Node(2), tallyID, nil)
		expectHeld(t, c, tallyID, 1, 0, 1, 2)
	})
}

func TestTakeSnapshotOnAFullDisk(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		addCapped(t, c.Node(2), 100, 1)
		sub, _ := addCapped(t, c.Node(0), 100, 1)
		c.FillDisk(2)
		got(sub.Propose(t.Context(), 1))(t)
		expectTake(t, c.Node(1), tallyID, copycat.ErrReplicaAway, c.Node(2).Status().NodeName)
		expectHeld(t, c, tallyID, 3, 0, 1)
		c.FreeDisk(2)
		expectTake(t, c.Node(1), tallyID, nil)
		expectHeld(t, c, tallyID, 3, 2)
	})
}

func TestTakeSnapshotBesideBusyWriters(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		writing, stop := context.WithCancel(t.Context())
		var writers, callers sync.WaitGroup
		for node := range 3 {
			sub, _ := addCapped(t, c.Node(node), 1, 1)
			writers.Go(func() {
				for ; writing.Err() == nil; time.Sleep(5 * time.Millisecond) {
					_, _ = sub.Propose(writing, 1) // it fails when writing ends
				}
			})
		}
		for caller := range 12 {
			callers.Go(func() {
				for range 5 {
					time.Sleep(time.Duration(caller) * 7 * time.Millisecond)
					before, _ := c.Node(caller % 3).DataStructureStatus(tallyID)
					if err := copycat.TakeSnapshot(within(t, 20*time.Second), c.Node(caller%3), tallyID); err != nil {
						t.Error(err)
					}
					expectHeld(t, c, tallyID, before.Commits, 0, 1, 2)
				}
			})
		}
		callers.Wait()
		stop()
		writers.Wait()
	}, func(cfg *copycat.Config) { cfg.SnapshotEntries = 50 })
}

func TestTakeSnapshotOfAnEncryptedStore(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		keyed := got(copycat.Encrypted(c.Node(0), got(copycat.NewKeyring(1, bytes.Repeat([]byte{7}, 32)))(t)))(t)
		store := got(sharded.Open[int](ctx, keyed, "store", sharded.WithShards(3)))(t)
		for _, key := range strings.Fields("a b c d e f g h") {
			got(store.Put(ctx, key, 1))(t)
		}
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))
		groups := c.Node(0).Status().Structures
		if len(groups) != 5 {
			t.Fatalf("node 0 has %d replicas, want the catalog, the map and three shards", len(groups))
		}
		c.Crash(2)
		expectTake(t, c.Node(1), copycat.NamedID("store"), copycat.ErrReplicaAway, "4 of")
		for _, g := range groups {
			if !g.Catalog {
				expectHeld(t, c, &g.ID, max(g.Commits, 1), 0, 1)
			}
		}
	})
}

// Each node is a data center, so the others skip the snapshots that a large state gets by itself.
func TestTakeSnapshotReachesASiteThatHasSkippedIt(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx, id, value := t.Context(), copycat.NamedID("large"), make([]byte, 320<<10)
		lastSix := copycat.TypedMachine[[][]byte, []byte, bool]{Apply: func(state *[][]byte, value []byte, _ copycat.Commit) bool {
			*state = append((*state)[max(len(*state)-5, 0):], value)
			return true
		}}
		sub := got(lastSix.Subscribe(ctx, c.Node(0), id))(t)
		put := func(values int) {
			for range values {
				_, _ = rand.Read(value) // it never fails
				got(sub.Propose(ctx, value))(t)
			}
		}
		status := func(node int) copycat.StructureStatus {
			s, _ := c.Node(node).DataStructureStatus(id)
			return s
		}
		put(6)
		expectTake(t, c.Node(1), id, nil)
		put(7)
		time.Sleep(time.Minute)
		commits := status(0).Commits
		if status(0).Snapshot != commits || status(1).Snapshot == commits {
			t.Fatalf("of %d commits, node 0 holds %d and node 1 holds %d; want node 1 to have skipped the snapshot", commits, status(0).Snapshot, status(1).Snapshot)
		}
		check(t, sub.Unsubscribe(ctx))
		expectTake(t, c.Node(1), id, nil)
		expectHeld(t, c, id, commits, 0, 1, 2)
	})
}

func TestTakeSnapshotOfARestoredStructure(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		ctx, cc := t.Context(), c.Node(0)
		sub, _ := addCapped(t, cc, 100, 70)
		expectTake(t, cc, tallyID, nil)
		got(sub.Propose(ctx, 20))(t)
		var backup bytes.Buffer
		got(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{}))(t)
		got(copycat.ReplaceStructure(ctx, cc, &backup, tallyID, copycat.RestoreOptions{}))(t)

		sub, _ = addCapped(t, cc, 100, 0)
		expectTake(t, cc, tallyID, nil)
		check(t, sub.Unsubscribe(ctx))
		if _, sum := addCapped(t, cc, 10, 0); sum != 90 {
			t.Errorf("the sum is %d, want 90", sum)
		}
	})
}
