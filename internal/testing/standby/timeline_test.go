//go:build system

package standby_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
)

func (s sites) awaitStandby(node int, name string) {
	s.t.Helper()
	s.ok(copycat.AwaitStandby(s.within(time.Minute), s.Node(node), copycat.NamedID(name)))
}

func (s sites) loseB() {
	for i := s.size; i < 2*s.size; i++ {
		s.Crash(i)
	}
}

func (s sites) keeps(node int, name string) bool {
	return slices.ContainsFunc(s.Node(node).Status().Superseded, func(k copycat.SupersededStatus) bool { return k.ID == *copycat.NamedID(name) })
}

func TestRecreationInTheLostSiteDisplacesNothing(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		for _, name := range []string{"recreated", "deleted"} {
			s.put(s.open(0, name), "confirmed", 1)
			s.awaitStandby(0, name)
		}
		s.cut()
		s.ok(s.Node(0).DeleteDataStructure(s.within(time.Minute), copycat.NamedID("recreated")))
		s.ok(s.Node(0).CreateDataStructure(s.within(time.Minute), copycat.NamedID("recreated")))
		s.put(s.open(0, "recreated"), "in a", 1)
		s.put(s.open(0, "pinned", kv.WithPlacement(copycat.WithPinnedDataCenters("a"))), "in a", 1)
		s.ok(s.Node(0).DeleteDataStructure(s.within(time.Minute), copycat.NamedID("deleted")))
		s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.Heal()
		s.startAll(0, 1)
		time.Sleep(time.Minute)
		s.restart(2, 3)
		for node := range 4 {
			s.expect(node, "recreated", "confirmed", 1)
			s.expect(node, "recreated", "in a", 0)
			s.expect(node, "deleted", "confirmed", 1)
			s.expect(node, "pinned", "in a", 1)
		}
		if !s.keeps(0, "recreated") {
			t.Error("the lost site's map is destroyed")
		}
	})
}

func TestLaterPromotionWins(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "old", 1)
		take := func(node int) uint64 {
			l, err := lock.Open(s.within(time.Minute), s.Node(node), "lock", lock.WithTTL(2*time.Second))
			s.ok(err)
			hold, err := l.Lock(s.within(time.Minute))
			s.ok(err)
			s.ok(hold.Unlock(s.within(time.Minute)))
			return hold.Token()
		}
		take(0)
		s.settle()
		s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.put(s.open(2, "m"), "in b", 1)
		inB := take(2)
		s.loseB()

		s.startAll(0, 1)
		s.expectAction(s.promote(0, copycat.PromoteOptions{}), "m", copycat.PromotionRebuild)
		m := s.open(0, "m")
		s.put(m, "in a", 1)
		if inA := take(0); inA <= inB {
			t.Errorf("token %d follows %d", inA, inB)
		}
		s.promote(1, copycat.PromoteOptions{})
		s.put(m, "a repeated command ends no handle", 1)

		s.Heal()
		s.startAll(2, 3)
		for node := range 4 {
			s.expectPrimary(node, "a")
			s.expect(node, "m", "in a", 1)
			s.expect(node, "m", "in b", 0)
		}
		if !s.reportsFork("both data centers", 2, 3) || s.reportsFork("", 0, 1) {
			t.Errorf("site b reports %v and %v", s.Node(2).Status().Conditions, s.Node(3).Status().Conditions)
		}
	})
}

func (s sites) reportsFork(text string, nodes ...int) bool {
	return slices.ContainsFunc(nodes, func(node int) bool {
		return slices.ContainsFunc(s.Node(node).Status().Conditions, func(c copycat.Condition) bool {
			return c.Kind == copycat.ConditionPromotionFork && strings.Contains(c.Cause.Error(), text)
		})
	})
}

// The standby keeps a group that has its quorum there, under a lower number than its twin in the other site.
func TestKeptGroupWinsOverItsRebuiltTwin(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		kept := s.open(2, "prefers b", kv.WithPlacement(copycat.WithPreferredDataCenter("b")))
		s.put(kept, "old", 1)
		s.settle()
		heal := s.cut()
		s.promote(0, copycat.PromoteOptions{})
		s.put(s.open(0, "prefers b"), "in a", 1)
		time.Sleep(10 * time.Second)
		s.expectAction(s.promote(2, copycat.PromoteOptions{}), "prefers b", copycat.PromotionKeep)
		s.put(kept, "in b", 1)
		heal()
		s.eventually("a gives way", 2*time.Minute, func() bool { return s.reportsFork("prefers b", 0, 1) })
		time.Sleep(30 * time.Second)
		s.put(kept, "after the reunion", 1)
		s.expect(0, "prefers b", "in b", 1)
		s.expect(1, "prefers b", "in a", 0)
	})
}

func TestPromotionOfThePrimaryLosesNoWrite(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		m := s.open(0, "m")
		s.settle()
		s.loseB()
		acknowledged := make(chan int)
		go func() {
			n := 0
			for ; ; n++ {
				if _, err := m.Put(t.Context(), "count", n+1); err != nil {
					break
				}
				time.Sleep(5 * time.Millisecond)
			}
			acknowledged <- n
		}()
		s.promote(1, copycat.PromoteOptions{})
		n := <-acknowledged
		if got, err := s.open(2, "m").Get(s.within(time.Minute), "count"); got.Value < n || n == 0 {
			t.Errorf("%d writes were acknowledged, and %d have survived: %v", n, got.Value, err)
		}
	})
}

func TestReturningSiteAsksBeforeItVotes(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		heal := s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.put(s.open(2, "m"), "k", 2)
		time.Sleep(time.Minute)
		heal()
		s.startAll(0, 1)
		s.expect(0, "m", "k", 2)
	})
}

func TestAwaitStandbyConfirmsNoLostWrite(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		heal := s.cut()
		for _, name := range []string{"m", "never crossed"} {
			m := s.open(0, name)
			s.put(m, "k", 2)
			s.ok(m.Close(s.within(time.Minute)))
		}
		s.promote(2, copycat.PromoteOptions{})
		s.open(2, "never crossed")
		heal()
		s.eventually("a gives way", 2*time.Minute, func() bool { return s.keeps(0, "m") })
		s.settle()
		for _, name := range []string{"m", "never crossed"} {
			if err := copycat.AwaitStandby(s.within(time.Minute), s.Node(0), copycat.NamedID(name)); !errors.Is(err, copycat.ErrRebuilt) {
				t.Errorf("%s: AwaitStandby returns %v", name, err)
			}
			s.put(s.open(0, name), "k", 3)
			s.awaitStandby(0, name)
		}
	})
}

func TestReopeningKeeperConfirmsNoLostWrite(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		var opening atomic.Pointer[context.Context]
		keep := func(name string) *copycat.Keeper[*kv.Map[int]] {
			k, err := copycat.KeepOpen(t.Context(), s.Node(0), func(ctx context.Context, cc copycat.CopyCat) (*kv.Map[int], error) {
				m, err := kv.Open[int](ctx, cc, name)
				if err == nil && name == "loop" {
					opening.Store(&ctx)
				}
				return m, err
			})
			s.ok(err)
			return k
		}
		get := func(k *copycat.Keeper[*kv.Map[int]]) *kv.Map[int] {
			m, err := k.Get(s.within(time.Minute))
			s.ok(err)
			return m
		}
		keepers := map[string]*copycat.Keeper[*kv.Map[int]]{"m": keep("m"), "loop": keep("loop")}
		s.settle()
		heal := s.cut()
		for _, k := range keepers {
			s.put(get(k), "k", 1)
		}
		s.promote(2, copycat.PromoteOptions{})
		heal()
		s.eventually("a gives way", 2*time.Minute, func() bool { return s.keeps(0, "m") })
		s.settle()
		time.Sleep(time.Minute)
		for _, name := range []string{"m", "m", "loop"} {
			if err := copycat.AwaitStandby(s.within(time.Minute), s.Node(0), copycat.NamedID(name)); !errors.Is(err, copycat.ErrRebuilt) {
				t.Errorf("%s: AwaitStandby returns %v", name, err)
			}
		}
		s.put(get(keepers["m"]), "k", 2)
		s.awaitStandby(0, "m")
		s.ok(copycat.AwaitStandby(*opening.Load(), s.Node(0), copycat.NamedID("loop")))
	})
}

func TestSiteCanBePromotedOnceWaitHasPassed(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		for i := range 3 {
			s.put(s.open(0, fmt.Sprint("m", i)), "k", 1)
		}
		s.settle()
		heal := s.loseA()
		s.promote(3, copycat.PromoteOptions{})
		time.Sleep(20 * time.Second)
		heal()
		s.startAll(0, 1, 2)
		for node := range 3 {
			s.ok(s.Node(node).WaitHealthy(s.within(5 * time.Minute)))
		}
		s.loseB()
		s.promote(0, copycat.PromoteOptions{})
		for i := range 3 {
			s.expect(0, fmt.Sprint("m", i), "k", 1)
		}
	})
}

// The link fails while creations are at every one of their steps.
func TestCreationsInFlightNeedNoForce(t *testing.T) {
	for size := 1; size <= 2; size++ {
		t.Run(fmt.Sprint(size), func(t *testing.T) { loseSiteAmidCreations(t, size) })
	}
}

// The standby's voter has the first append of a structure, and has heard of no commit.
func TestCreationWithOnlyItsFirstAppendNeedsNoForce(t *testing.T) {
	for _, lostAfter := range []time.Duration{30 * time.Millisecond, 60 * time.Millisecond} {
		t.Run(lostAfter.String(), func(t *testing.T) {
			twoSites(t, 2, func(t *testing.T, s sites) {
				s.put(s.open(0, "earlier"), "k", 1)
				s.settle()
				go func() { _, _ = s.Node(0).AllocateNewDataStructure() }() // its node crashes
				time.Sleep(lostAfter)
				s.loseA()
				s.promote(2, copycat.PromoteOptions{})
			})
		})
	}
}

func loseSiteAmidCreations(t *testing.T, size int) {
	twoSites(t, size, func(t *testing.T, s sites) {
		const creations = 24
		s.settle()
		ctx := s.within(time.Second)
		for i := range creations {
			go func() { _, _ = kv.Open[int](ctx, s.Node(i%size), fmt.Sprint("m", i)) }() // its node crashes
			virtual.Sleep(ctx, 6*time.Millisecond)
		}
		heal := s.loseA()
		s.promote(size, copycat.PromoteOptions{})
		for i := range creations {
			s.put(s.open(size+i%size, fmt.Sprint("m", i)), "k", 1)
		}
		heal()
		s.startAll([]int{0, 1}[:size]...)
		s.settle()
		s.loseB()
		s.promote(0, copycat.PromoteOptions{})
		for i := range creations {
			s.expect(i%size, fmt.Sprint("m", i), "k", 1)
		}
	})
}

// With one node in each site, a restored structure and an empty one both begin with one voter.
func TestOnlyAStructureThatBeganEmptyIsPromotedEmpty(t *testing.T) {
	for _, name := range []string{"created again", "restored"} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 1, func(t *testing.T, s sites) {
				s.put(s.open(0, "created again"), "k", 1)
				var backup bytes.Buffer
				_, err := copycat.Backup(t.Context(), s.Node(0), &backup, copycat.BackupOptions{})
				s.ok(err)
				s.ok(s.Node(0).DeleteDataStructure(t.Context(), copycat.NamedID("created again")))
				s.settle()
				if name == "restored" {
					_, err = copycat.RestoreStructure(t.Context(), s.Node(0), &backup, copycat.NamedID(name), copycat.RestoreOptions{})
					s.ok(err)
				} else {
					s.ok(s.Node(0).CreateDataStructure(t.Context(), copycat.NamedID(name)))
					s.open(0, name)
				}
				time.Sleep(70 * time.Millisecond) // the record crosses the link, but no copy
				s.loseA()
				if name == "restored" {
					s.refused(1, copycat.PromoteOptions{}, "no node here has a copy")
				} else {
					s.promote(1, copycat.PromoteOptions{})
					s.put(s.open(1, name), "k", 2)
				}
			})
		})
	}
}

func TestSwitchOverWithOneNodeInEachSite(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		m := s.open(0, "m")
		for i, site := range []string{"b", "a"} {
			s.put(m, "k", i+1)
			s.ok(copycat.SetPrimaryDataCenter(s.within(2*time.Minute), s.Node(0), site))
			if got := s.leaderSite(0, "m"); got != site {
				t.Fatalf("the map is led in %q, not in %q", got, site)
			}
			s.expect(1, "m", "k", i+1)
			s.awaitStandby(0, "m")
		}
	})
}

// A node that has come after a structure's creation cannot tell that its site never had a copy.
func TestMissingCopyOnANewNodeNeedsForce(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		m := s.open(0, "m")
		for i := range 500 {
			s.put(m, noise(i), i)
		}
		s.settle()
		s.Wipe(1)
		s.Degrade("a slow link", memnet.Quality{Rate: 10 << 10}, s.across)
		s.ok(s.Start(1))
		s.eventually("the catalog has crossed", 5*time.Minute, func() bool {
			return slices.ContainsFunc(s.Node(1).Status().Structures, func(g copycat.StructureStatus) bool { return g.Catalog && g.Applied > 0 })
		})
		time.Sleep(5 * time.Second)
		s.loseA()
		s.expectAction(s.refused(1, copycat.PromoteOptions{}), "m", copycat.PromotionNoCopy)
	}, func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 400 })
}

func TestNewStructureNeedsNoNodeOfTheLostSite(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.settle()
		s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.put(s.open(2, "by default"), "k", 1)
		s.put(s.open(2, "three voters", kv.WithPlacement(copycat.WithVoters(3))), "k", 1)
		s.settle()
	})
}
