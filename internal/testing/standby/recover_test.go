//go:build system

package standby_test

import (
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/structures/kv"
)

// copyTree copies a directory between two file systems.
func (s sites) copyTree(from vfs.FS, source string, to vfs.FS, target string) {
	s.t.Helper()
	if data, err := vfs.ReadFile(from, source, 1<<30); err == nil {
		s.ok(vfs.ReplaceFile(to, target, ".copy", data))
		return
	}
	names, err := from.List(source)
	s.ok(err)
	s.ok(vfs.MkdirAllSync(to, target))
	for _, name := range names {
		s.copyTree(from, path.Join(source, name), to, path.Join(target, name))
	}
}

// runRecover does what copycat recover does, on a node that is down. Without names, it recovers all groups.
func (s sites) runRecover(node int, superseded bool, names ...string) {
	s.t.Helper()
	dir := s.t.TempDir()
	s.copyTree(s.Disk(node), "/copycat", vfs.OS{}, dir)
	cases, _, err := operator.Cases([]string{dir}, superseded)
	s.ok(err)
	cases = slices.DeleteFunc(cases, func(c operator.Case) bool {
		return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return c.Structure == copycat.NamedID(name).String() })
	})
	if len(cases) == 0 {
		s.t.Fatal("there is nothing to recover")
	}
	s.ok(operator.Rebuild(dir, cases, "test", time.Now(), func(operator.Record) {}))
	s.ok(s.Disk(node).RemoveAll("/copycat"))
	s.copyTree(vfs.OS{}, dir, s.Disk(node), "/copycat")
}

func (s sites) addNode(site string, nonVoting bool) int {
	s.t.Helper()
	node := s.Add(func(i int, cfg *copycat.Config) {
		cfg.DataCenter, cfg.NodeName, cfg.Profile, cfg.NonVoting = site, fmt.Sprint("n", i), copycat.WAN, nonVoting
	})
	s.ok(s.Start(node))
	return node
}

func (s sites) skipAWeek() {
	for node := range s.Len() {
		s.StepClock(node, 7*24*time.Hour)
	}
}

// The group has the number of the first promotion, and the second has kept it.
func TestRecoveryOfAGroupThatAPromotionHasKept(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(2, "m", kv.WithPlacement(copycat.WithPreferredDataCenter("b"))), "k", 1)
		s.settle()
		s.loseB()
		s.promote(0, copycat.PromoteOptions{})
		s.startAll(2, 3)
		s.eventually("the map is led in b", 5*time.Minute, func() bool { return s.leaderSite(0, "m") == "b" })
		s.settle()
		s.skipAWeek()
		s.loseA()
		s.expectAction(s.promote(2, copycat.PromoteOptions{}), "m", copycat.PromotionKeep)

		s.loseB()
		s.runRecover(2, false, "m")
		s.startAll(2, 3)
		time.Sleep(time.Minute)
		s.expect(2, "m", "k", 1)
		s.expect(3, "m", "k", 1)
	})
}

// The promoted site is lost when the old one has set its replicas aside, and has no new copies yet.
func TestRecoveryFromReplicasThatAPromotionHasSuperseded(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		heal := s.cut()
		s.promote(1, copycat.PromoteOptions{})
		heal()
		for began := time.Now(); len(s.Node(0).Status().Superseded) < 2; time.Sleep(5 * time.Millisecond) {
			if time.Since(began) > 2*time.Minute {
				t.Fatal("the old site has not followed")
			}
		}
		s.cut()
		time.Sleep(time.Second)
		s.loseB()
		s.Crash(0)

		s.runRecover(0, true)
		s.ok(s.Start(0))
		s.expect(0, "m", "k", 1)
		s.Heal()
		fresh := s.addNode("a", true)
		s.expect(fresh, "m", "k", 1)
		s.ok(s.Node(fresh).DeleteDataStructure(s.within(time.Minute), copycat.NamedID("m")))
	})
}
