//go:build system

package scale

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// An optional snapshot may have a single holder. The tests here lose that copy.

// reports says whether a node has a condition of a kind.
func (w wan) reports(node int, kind string) bool {
	return slices.ContainsFunc(w.Node(node).Status().Conditions, func(c copycat.Condition) bool { return string(c.Kind) == kind })
}

// runLowOnSpace fills a disk step by step, as another program would, until enough or the disk counts as full.
func (w wan) runLowOnSpace(node int, enough func() bool) {
	for free := int64(400 << 20); !enough() && w.Node(node).Status().Storage == nil; free -= 4 << 20 {
		w.FillDisk(node, free)
		time.Sleep(time.Second)
	}
}

func TestReplacementOfTheSoleHolder(t *testing.T) {
	simulateSkipping(t, 1, false, func(s skipping) {
		s.Wipe(home)
		check(s.t, s.Start(home))
		s.checkState(home)
		time.Sleep(3 * time.Minute)
		if s.reports(home, string(copycat.ConditionSnapshotNotFetched)) {
			s.t.Error("the new node still misses a snapshot that nobody has")
		}
	})
}

func TestLowSpaceAfterTheSoleHolderIsLost(t *testing.T) {
	simulateSkipping(t, 1, false, func(s skipping) {
		s.Wipe(home)
		s.checkState(near)
		follower := far
		if s.leads(far) == 1 {
			follower = near
		}
		s.runLowOnSpace(follower, func() bool { return s.status(follower).LastError != nil })
		s.await(5*time.Minute, "the follower gets a snapshot", func() bool { return s.status(follower).Snapshot > 0 })
	})
}

func TestSoleHolderLosesItsFileAfterLowSpace(t *testing.T) {
	simulateSkipping(t, 1, true, func(s skipping) {
		check(s.t, s.tables[0].(mapTable).Close(s.t.Context()))
		s.runLowOnSpace(home, func() bool { return false })
		time.Sleep(20 * time.Second)
		s.FreeDisk(home)
		time.Sleep(20 * time.Second)
		s.loseSnapshot(home)
		ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
		defer cancel()
		_, err := openMap(ctx, s.Node(home), "table0")
		check(s.t, err)
		s.checkState(home)
	})
}

// The producer's site has a second voter, which learns of a snapshot while the producer is down.
func TestSoleHolderBesideAVoterThatSkipped(t *testing.T) {
	long.Only(t)
	const second = near
	twoAtHome := func(i int, cfg *copycat.Config) {
		cfg.VoteMoveTimeout = -1 // the second stop is to take the quorum away
		if i == second {
			cfg.DataCenter = "home"
		}
	}
	simulateWAN(t, 1, continent, twoAtHome, func(w wan) {
		w.open(home, 1, openMap)
		w.await(time.Minute, "three voters", func() bool { return len(w.status(home).Voters) == 3 })
		w.Stop(second)
		s := w.writeUntilSkipped(openMap, false)
		w.Stop(home)
		check(w.t, w.Start(second))
		time.Sleep(20 * time.Second)
		check(w.t, w.Start(home))
		time.Sleep(time.Minute)

		s.loseSnapshot(home)
		ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Minute)
		defer cancel()
		_, err := openMap(ctx, w.Node(home), "table0")
		check(w.t, err)
		s.checkState(home)
	})
}

// checkRepair deletes the snapshot of a stopped node, which must then serve the map again.
func (s skipping) checkRepair(node int) {
	s.t.Helper()
	s.Stop(node)
	s.loseSnapshot(node)
	check(s.t, s.Start(node))
	ctx, cancel := context.WithTimeout(s.t.Context(), 45*time.Second)
	defer cancel()
	_, err := openMap(ctx, s.Node(node), "table0")
	check(s.t, err)
	s.checkState(node)
}

// The successor starts from the optional snapshot, so it has no log for a fallback.
func TestSuccessorOfTheSoleHolderLosesItsFile(t *testing.T) {
	simulateSkipping(t, 2, true, func(s skipping) {
		const successor = home + sites
		s.Stop(successor)
		s.Config(successor).NonVoting = false
		check(s.t, s.Start(successor))
		s.checkState(successor)
		check(s.t, s.Node(home).Leave(s.t.Context()))
		time.Sleep(10 * time.Second)
		s.checkRepair(successor)
	})
}

func TestNeighborOfADeadProducerLosesItsFile(t *testing.T) {
	long.Only(t)
	twoAtHome := func(i int, cfg *copycat.Config) {
		if i == near {
			cfg.DataCenter = "home"
		}
	}
	simulateWAN(t, 1, continent, twoAtHome, func(w wan) {
		s := w.writeUntilSkipped(openMap, true)
		w.Crash(home)
		s.checkRepair(near)
	})
}

func (s skipping) backUp(node int) {
	s.t.Helper()
	_, err := copycat.Backup(s.t.Context(), s.Node(node), io.Discard, copycat.BackupOptions{})
	check(s.t, err)
}

func TestBackupGoesOnWithoutTheSoleHolder(t *testing.T) {
	simulateSkipping(t, 1, false, func(s skipping) {
		s.Wipe(home)
		s.backUp(far)
		if time.Sleep(3 * time.Minute); s.reports(far, string(copycat.ConditionSnapshotNotFetched)) {
			s.t.Error("the node still misses a snapshot that it does not need")
		}
	})
}

// A backup has made the far site drop its log for an optional snapshot, which the producer has replaced since.
func TestSpareOfAnOlderOptionalSnapshot(t *testing.T) {
	simulateSkipping(t, 1, true, func(s skipping) {
		s.backUp(far)
		s.write(s.tables, overwriting, overwriting.slots)
		time.Sleep(20 * time.Second)
		if taken := s.status(far).Snapshot; taken <= s.status(near).Snapshot || taken >= s.status(home).Snapshot {
			s.t.Fatal("the three sites do not have three snapshots")
		}
		s.Wipe(home)
		s.await(3*time.Minute, "a spare", func() bool { return s.status(near).Snapshot == s.status(far).Snapshot })
		s.checkRepair(far)
	})
}

func TestNeededVoterDoesNotWaitForAPacedSnapshot(t *testing.T) {
	long.Only(t)
	simulateWAN(t, 1, continent, func(_ int, cfg *copycat.Config) { cfg.SnapshotBandwidth = 256 << 10 }, func(w wan) {
		tables := w.open(home, 1, openMap)
		check(w.t, tables[0].(mapTable).SetHistory(w.t.Context(), 1, 1))
		time.Sleep(5 * time.Second)
		w.Stop(far)
		w.write(tables, overwriting, 3*overwriting.slots)
		w.await(time.Minute, "a skipped snapshot", func() bool { return w.status(home).Snapshot > w.status(near).Snapshot })
		w.Stop(near)
		time.Sleep(10 * time.Second)
		check(w.t, w.Start(far))
		if w.write(tables, small(time.Second), 1); w.status(far).Snapshot > 0 {
			w.t.Error("the write has waited for a snapshot")
		}
	})
}

func TestBackupGoesOnWithoutASlowSnapshot(t *testing.T) {
	long.Only(t)
	simulateWAN(t, 1, continent, func(_ int, cfg *copycat.Config) { cfg.SnapshotBandwidth = 256 << 10 }, func(w wan) {
		w.writeUntilSkipped(openMap, false)
		_, err := copycat.Backup(w.t.Context(), w.Node(far), io.Discard, copycat.BackupOptions{QuorumTimeout: 2 * time.Second})
		check(w.t, err)
	})
}
