//go:build system

package standby_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func TestStandbyTakesOver(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		const maps = 10
		name := func(i int) string { return fmt.Sprint("m", i) }
		ring, err := copycat.NewKeyring(1, bytes.Repeat([]byte("0123456789abcdef"), 2))
		s.ok(err)
		for i := range maps {
			s.put(s.open(0, name(i)), "k", i+1)
		}
		s.put(s.open(0, "secret", kv.WithKeyring(ring)), "k", 1)
		s.put(s.open(3, "local", kv.WithPlacement(copycat.WithPreferredDataCenter("b"))), "k", 1)
		s.open(0, "pinned", kv.WithPlacement(copycat.WithPinnedDataCenters("a")))
		s.open(0, "single", kv.WithPlacement(copycat.WithVoters(1)))
		s.open(0, "deleted")
		s.ok(s.Node(0).DeleteDataStructure(t.Context(), copycat.NamedID("deleted")))
		held, kept := s.open(4, name(0)), s.open(4, "local")
		l, err := lock.Open(t.Context(), s.Node(1), "lock", lock.WithTTL(20*time.Second))
		s.ok(err)
		old, err := l.Lock(t.Context())
		s.ok(err)
		s.settle()

		s.loseA()
		lost := time.Now()
		time.Sleep(time.Second)
		plan := s.promote(5, copycat.PromoteOptions{DryRun: true})
		if c := s.expectAction(plan, name(1), copycat.PromotionRebuild); c.Age < 3*time.Second || c.Age > 5*time.Minute || c.NodeName < "n3" {
			t.Errorf("the copy is %+v", c)
		}
		s.expectPrimary(3, "a")

		began := time.Now()
		done := s.promote(5, copycat.PromoteOptions{})
		if len(done.Structures) != maps+6 || !done.Structures[0].Catalog || done.DataCenter != "b" {
			t.Errorf("the report is %+v", done)
		}
		s.expectAction(done, "local", copycat.PromotionKeep)
		s.expectAction(done, "pinned", copycat.PromotionNoStandby)
		s.expectAction(done, "single", copycat.PromotionNoStandby)
		returned := time.Since(began)
		for i := range maps {
			s.put(s.open(3+i%3, name(i)), "after", 1)
		}
		s.put(s.open(4, "new"), "k", 1)
		if t.Logf("returned after %v, and all took writes after %v", returned, time.Since(began)); time.Since(began) > silenceTime+3*time.Second {
			t.Error("that is too slow")
		}
		for i := range maps {
			s.expect(3+i%3, name(i), "k", i+1)
			s.expectPrimary(3+i%3, "b")
		}
		s.expect(3, "secret", "k", 1, kv.WithKeyring(ring))
		s.put(kept, "k", 2)
		if _, err := held.Put(s.within(time.Second), "k", 0); !errors.Is(err, copycat.ErrRebuilt) {
			t.Errorf("an old handle returns %v", err)
		}
		if _, err := kv.Open[int](s.within(time.Minute), s.Node(3), "deleted"); !errors.Is(err, copycat.ErrDeleted) {
			t.Errorf("opening a deleted map returns %v", err)
		}

		l, err = lock.Open(t.Context(), s.Node(4), "lock", lock.WithTTL(time.Second))
		s.ok(err)
		next, err := l.Lock(s.within(time.Minute))
		s.ok(err)
		if next.Token() <= old.Token() || time.Since(lost) < 20*time.Second {
			t.Errorf("token %d follows %d, %v after the loss", next.Token(), old.Token(), time.Since(lost))
		}
		if got := s.rebuilds(); got != maps+3 {
			t.Errorf("%d rebuilds are recorded", got)
		}
		s.Crash(3)
		s.ok(s.Start(3))
		s.expect(3, name(0), "after", 1)
	})
}

// rebuilds counts the lines of the audit records in site b.
func (s sites) rebuilds() (n int) {
	for i := s.size; i < 2*s.size; i++ {
		data, _ := vfs.ReadFile(s.Disk(i), "/copycat/"+operator.RecordFile, 1<<20)
		n += strings.Count(string(data), "\n")
	}
	return n
}

// patroni#2587
func TestNoPromotionBesideALivePrimary(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		m := s.open(0, "m")
		s.put(m, "k", 1)
		s.settle()
		s.expectAction(s.refused(2, copycat.PromoteOptions{DryRun: true}, "primary -set"), "m", copycat.PromotionRebuild)
		s.refused(3, copycat.PromoteOptions{Force: true}, "primary -set")
		s.refused(0, copycat.PromoteOptions{}, "primary one already")
		heal := s.CutWhere("the coordinator's links", func(a, b int) bool { return s.across(a, b) && (a == 2 || b == 2) })
		s.refused(2, copycat.PromoteOptions{}, "answers")
		heal()
		s.put(m, "k", 2)
		s.Crash(0)
		s.refused(2, copycat.PromoteOptions{Force: true}, "n1", "stop this node")
		if got := s.rebuilds(); got != 0 {
			t.Errorf("%d rebuilds", got)
		}
	})
}

// cockroach#168256
func TestPromotionBeforeTheFirstCopy(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "old"), "k", 1)
		young := s.open(0, "young", kv.WithPlacement(copycat.WithPinnedDataCenters("a")))
		s.put(young, "k", 1)
		for i := range 500 {
			s.put(young, noise(i), i)
		}
		s.settle()
		restore := s.Degrade("a slow link", memnet.Quality{Rate: 10 << 10}, s.across) // the first snapshot takes half a minute
		s.ok(s.Node(0).AlterDataStructure(t.Context(), copycat.NamedID("young"), copycat.WithPinnedDataCenters()))
		time.Sleep(5 * time.Second)
		heal := s.loseA()
		restore()
		s.expectAction(s.refused(2, copycat.PromoteOptions{}, "young", "force"), "young", copycat.PromotionNoCopy)
		s.expectAction(s.promote(2, copycat.PromoteOptions{Force: true}), "young", copycat.PromotionNoCopy)
		s.expect(3, "old", "k", 1)
		if _, err := kv.Open[int](s.within(10*time.Second), s.Node(2), "young"); err == nil {
			t.Fatal("the map without a copy opens, as an empty one")
		}
		heal()
		s.startA()
		time.Sleep(time.Minute)
		s.expect(2, "young", "k", 1)
	}, func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 400 })
}

// tikv/pd#4752
func TestPromotionDuringCatchUp(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		m := s.open(0, "m")
		s.put(m, "0", 1)
		s.settle()
		heal := s.cut()
		const keys = 600
		for i := 1; i < keys; i++ {
			s.put(m, noise(i), i)
			s.put(m, "count", i)
		}
		s.Degrade("a slow link", memnet.Quality{Rate: 20 << 10}, s.across)
		heal()
		s.eventually("the standby has some changes", time.Minute, func() bool { return s.commitsInB("m") > 20 })
		had := s.commitsInB("m")
		s.loseA()
		s.promote(3, copycat.PromoteOptions{})
		after := s.open(2, "m")
		count, err := after.Get(t.Context(), "count")
		s.ok(err)
		if count.Value < int(had)/2-2 || count.Value >= keys-1 {
			t.Fatalf("%d keys have survived, and the standby had %d changes of %d", count.Value, had, 2*keys)
		}
		for i := 1; i <= count.Value; i++ { // the copy is a prefix of the history
			if got, err := after.Get(t.Context(), noise(i)); got.Value != i {
				t.Fatalf("key %d is %d: %v", i, got.Value, err)
			}
		}
	})
}

// noise returns a key that the link cannot compress much.
func noise(i int) (key string) {
	for r := virtual.Rand(uint64(i), "key"); len(key) < 1000; {
		key += fmt.Sprintf("%x", r.Uint64())
	}
	return key
}

func (s sites) commitsInB(name string) (most uint64) {
	for i := s.size; i < 2*s.size; i++ {
		st, _ := s.Node(i).DataStructureStatus(copycat.NamedID(name))
		most = max(most, st.Commits)
	}
	return most
}

func TestSilentNodeMayHaveTheBestCopy(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		m := s.open(0, "m")
		s.open(2, "m")
		s.open(3, "m")
		s.settle()
		learner := 2
		if st, _ := s.Node(2).DataStructureStatus(copycat.NamedID("m")); st.Role != "learner" {
			learner = 3
		}
		s.Crash(5 - learner)
		s.put(m, "k", 1)
		time.Sleep(10 * time.Second)
		s.loseA()
		s.refused(learner, copycat.PromoteOptions{})
		s.ok(s.Start(5 - learner))
		time.Sleep(5 * time.Second)
		if c := s.expectAction(s.promote(5-learner, copycat.PromoteOptions{}), "m", copycat.PromotionRebuild); c.NodeName != fmt.Sprint("n", learner) {
			t.Errorf("the map was rebuilt on %s, and the learner on n%d had more", c.NodeName, learner)
		}
		s.expect(5-learner, "m", "k", 1)
	})
}

func TestTwoOperatorsCauseOneHistory(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		for b := 3; b < 6; b++ {
			s.open(b, "m")
		}
		s.settle()
		s.loseA()
		var operators sync.WaitGroup
		for b := 3; b < 6; b++ {
			operators.Go(func() {
				var m *kv.Map[int]
				_, err := copycat.Promote(t.Context(), s.Node(b), copycat.PromoteOptions{})
				if err == nil {
					m, err = kv.Open[int](t.Context(), s.Node(b), "m")
				}
				if err == nil {
					_, err = m.Put(t.Context(), fmt.Sprint(b), b)
				}
				if err != nil {
					t.Errorf("node %d: %v", b, err)
				}
			})
		}
		operators.Wait()
		for b := 3; b < 6; b++ {
			s.expect(3, "m", fmt.Sprint(b), b)
		}
		if got := s.rebuilds(); got != 2 {
			t.Errorf("%d rebuilds of the catalog and one map", got)
		}
	})
}

// Each attempt gets a little further than the one before, and every third ends with a crash of a node.
func TestInterruptedPromotionContinues(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		for i := range 3 {
			s.put(s.open(0, fmt.Sprint("m", i)), "k", 1)
		}
		s.settle()
		s.loseA()
		s.SlowDisk(2, 10*time.Millisecond)
		s.SlowDisk(3, 10*time.Millisecond)
		attempts := 0
		for err := context.Canceled; err != nil; attempts++ {
			if attempts == 100 {
				t.Fatal(err)
			}
			_, err = copycat.Promote(s.within(silenceTime+time.Duration(attempts)*7*time.Millisecond), s.Node(3), copycat.PromoteOptions{})
			if err != nil && attempts%3 == 2 {
				s.Crash(2 + attempts%2)
				s.ok(s.Start(2 + attempts%2))
				time.Sleep(3 * time.Second)
			}
		}
		if attempts < 3 {
			t.Errorf("only %d attempts", attempts)
		}
		for i := range 3 {
			s.expect(2+i%2, fmt.Sprint("m", i), "k", 1)
		}
		s.expectPrimary(2, "b")
		if got := s.rebuilds(); got > 4 {
			t.Errorf("%d rebuilds of 4 groups", got)
		}
	})
}

func TestPromotionWithAFullDisk(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.loseA()
		s.FillDisk(2, 0)
		s.FillDisk(3, 0)
		time.Sleep(2 * time.Second)
		_, err := copycat.Promote(s.within(20*time.Second), s.Node(2), copycat.PromoteOptions{})
		t.Log("with full disks:", err)
		s.FreeDisk(2)
		s.FreeDisk(3)
		s.promote(2, copycat.PromoteOptions{})
		s.expect(3, "m", "k", 1)
	})
}

func TestShardedStoreIsOpenedAgain(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		open := func(node int) *sharded.Store[int] {
			store, err := sharded.Open[int](s.within(time.Minute), s.Node(node), "s", sharded.WithShards(2))
			s.ok(err)
			return store
		}
		stores := []*sharded.Store[int]{open(0), open(2)}
		for i := range 10 {
			_, err := stores[0].Put(s.within(time.Minute), fmt.Sprint(i), i)
			s.ok(err)
		}
		s.settle()
		s.loseA()
		s.promote(3, copycat.PromoteOptions{})
		if err := stores[1].Wait(s.within(time.Second)); !errors.Is(err, copycat.ErrRebuilt) {
			t.Fatalf("Wait returns %v", err)
		}
		s.ok(stores[1].Close(t.Context()))
		began := time.Now()
		page, err := open(2).List(s.within(time.Minute), sharded.Query{Limit: 100})
		if t.Log("listed after", time.Since(began)); len(page.Entries) != 10 {
			t.Errorf("%d keys: %v", len(page.Entries), err)
		}
		var backup bytes.Buffer
		_, err = copycat.Backup(s.within(time.Minute), s.Node(3), &backup, copycat.BackupOptions{})
		s.ok(err)
		_, err = copycat.VerifyBackup(t.Context(), &backup, copycat.RestoreOptions{})
		s.ok(err)
	})
}

// By then the primary site has replaced its voters in the standby, and gossip has given that up.
func TestPromotionAfterALongPartition(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		heal := s.cut()
		time.Sleep(2 * time.Minute)
		heal()
		s.eventually("b sees a", 2*time.Minute, func() bool { return s.leaderSite(2, "m") == "a" || s.leaderSite(3, "m") == "a" })
		s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.expect(3, "m", "k", 1)
	}, func(_ int, cfg *copycat.Config) { cfg.ReplaceAfter = 10 * time.Second })
}

func TestShutdownEndsAPromotion(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		s.loseA()
		time.AfterFunc(time.Second, s.Node(1).Shutdown)
		for range 2 {
			if _, err := copycat.Promote(t.Context(), s.Node(1), copycat.PromoteOptions{}); !errors.Is(err, copycat.ErrClosed) {
				t.Errorf("Promote returns %v", err)
			}
		}
	})
}

// The other nodes have just failed to dial the one that returns.
func TestPromotionRightAfterAStandbyNodeRestarts(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.loseA()
		for _, node := range []int{4, 5} {
			s.Stop(node)
			for range 10 {
				s.refused(3, copycat.PromoteOptions{DryRun: true}, "does not take part")
			}
			s.ok(s.Start(node))
			s.promote(3, copycat.PromoteOptions{DryRun: true})
		}
	})
}

func TestNoPromotionRightAfterThePrimarySiteRestarts(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		s.settle()
		s.Stop(0)
		for range 10 {
			time.Sleep(time.Second)
			s.promote(1, copycat.PromoteOptions{DryRun: true})
		}
		s.ok(s.Start(0))
		s.refused(1, copycat.PromoteOptions{DryRun: true}, "answers")
	})
}
