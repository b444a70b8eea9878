//go:build system

package integration

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/disk/stores"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

func hasKind(kind copycat.ConditionKind) func(copycat.Status) bool {
	return func(s copycat.Status) bool {
		return slices.ContainsFunc(s.Conditions, func(c copycat.Condition) bool { return c.Kind == kind })
	}
}

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// withSnapshot starts a lone node that has a snapshot of one structure, and no subscriber.
func withSnapshot(t *testing.T, id string) (cc copycat.CopyCat, cfg *copycat.Config, snapshots string) {
	t.Helper()
	cfg = testConfig(t, "")
	cfg.SnapshotEntries = 100
	cc = start(t, cfg)
	l := newList(t, cc, id)
	for range 120 {
		l.Propose <- []byte("line")
	}
	waitStatus(t, cc, "a snapshot", hasSnapshot(id))
	close(l.Propose)
	<-l.Done
	return cc, cfg, filepath.Join(cfg.CopyCatDataDir, "snapshots")
}

func hasSnapshot(id string) func(copycat.Status) bool {
	return func(s copycat.Status) bool { st, _ := structure(s, id); return st.Snapshot > 0 }
}

func TestLoneNodeRefusesEmptiedSnapshots(t *testing.T) {
	t.Parallel()
	cc, cfg, dir := withSnapshot(t, sampleID)
	cc.Shutdown()
	noErrors(t, os.Rename(dir, dir+".away"))
	_ = refused(t, cfg, copycat.ErrDataDir)
	noErrors(t, os.WriteFile(filepath.Join(cfg.CopyCatDataDir, stores.AcceptLossFile), nil, 0o600))
	cc = start(t, cfg)
	waitStatus(t, cc, "the report", hasKind(copycat.ConditionAwaitingSnapshot))
	cc.Shutdown()
	_ = refused(t, cfg, api.ErrSnapshotLost)
	noErrors(t, os.RemoveAll(dir), os.Rename(dir+".away", dir))
	newList(t, start(t, cfg), sampleID).WaitFor(120)
}

func TestEmptiedSnapshotsAreFetchedFromPeers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first, _, _ := withSnapshot(t, sampleID)
		cfg := testConfig(t, "", first.Status().GossipAddress)
		second := start(t, cfg)
		newList(t, second, sampleID).WaitFor(120)
		waitStatus(t, second, "a snapshot and a stored peer", func(s copycat.Status) bool {
			return hasSnapshot(sampleID)(s) && len(nodeOf(t, second).Self().Peers) > 0
		})
		second.Shutdown()
		noErrors(t, diskOf(t, cfg).RemoveAll(filepath.Join(cfg.CopyCatDataDir, "snapshots")))
		newList(t, start(t, cfg), sampleID).WaitFor(120)
	})
}

func TestForeignSnapshotsAreRefusedAndKept(t *testing.T) {
	t.Parallel()
	cc, cfg, dir := withSnapshot(t, sampleID)
	other, otherCfg, otherDir := withSnapshot(t, copycat.ID{7}.String())
	cc.Shutdown()
	other.Shutdown()
	noErrors(t, os.RemoveAll(dir), os.Rename(otherDir, dir))
	if err := refused(t, cfg, copycat.ErrDataDir); !strings.Contains(err.Error(), other.Status().NodeID) {
		t.Errorf("the owner is not named: %v", err)
	}
	noErrors(t, os.Remove(filepath.Join(dir, stores.OwnerFile))) // as the first release wrote the directory
	_ = refused(t, cfg, api.ErrForeignSnapshots)
	noErrors(t, os.Rename(dir, otherDir))
	newList(t, start(t, otherCfg), copycat.ID{7}.String()).WaitFor(120)
}

func TestSnapshotsChangeWhileRunning(t *testing.T) {
	t.Parallel()
	cc, _, dir := withSnapshot(t, sampleID)
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.snap"))
	noErrors(t, err)
	for _, file := range files {
		noErrors(t, os.Remove(file))
	}
	waitStatus(t, cc, "the lost file", hasKind(copycat.ConditionSnapshotLost))
	noErrors(t, os.WriteFile(filepath.Join(dir, stores.OwnerFile), []byte(copycat.ID{7}.String()), 0o600))
	waitStatus(t, cc, "the other owner", hasKind(copycat.ConditionStorageFailed))
}

func TestAcceptedLogLoss(t *testing.T) {
	t.Parallel()
	cc, cfg, dir := withSnapshot(t, sampleID)
	cc.Shutdown()
	segments, err := filepath.Glob(filepath.Join(cfg.CopyCatDataDir, "wal", "*.seg"))
	noErrors(t, err, os.Truncate(segments[0], 0))
	_ = refused(t, cfg, copycat.ErrDataDir)
	accept := filepath.Join(cfg.CopyCatDataDir, stores.AcceptLossFile)
	noErrors(t, os.WriteFile(accept, nil, 0o600))
	cc = start(t, cfg)
	if s := cc.Status(); !hasKind(copycat.ConditionLogLost)(s) {
		t.Errorf("the loss is not reported: %v", s.Conditions)
	}
	cc.Shutdown()
	if _, err := os.Stat(accept); !os.IsNotExist(err) {
		t.Errorf("the next loss would be accepted too: %v", err)
	}
	cc = start(t, cfg)
	if got := nodeOf(t, cc).Health().Observe(); !hasCritical(got, condition.NoCatalog) {
		t.Errorf("the catalog was lost with the log, and WaitHealthy waits for %v", got)
	}
	cc.Shutdown()
	if kept, err := filepath.Glob(filepath.Join(dir, "*", "*.snap")); len(kept) == 0 {
		t.Errorf("the snapshot was removed: %v", err)
	}
}

func TestHungLogIsACondition(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cfg, disk, thaw := testConfig(t, ""), memfs.New(), make(chan struct{})
		cc, err := startIn(t, cfg, node.Environment{FS: disk, Cold: wal.NewMemCold()})
		noErrors(t, err)
		t.Cleanup(cc.Shutdown)
		l := newList(t, cc, sampleID)
		disk.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
			if op == memfs.OpSync {
				select {
				case <-thaw:
				case <-t.Context().Done():
				}
			}
			return nil
		})
		l.Propose <- []byte("line")
		stalled := func(copycat.Status) bool { // as WaitHealthy sees it, without the grace period
			return hasCritical(nodeOf(t, cc).Health().Observe(), condition.LogStalled)
		}
		waitStatus(t, cc, "the stall", stalled)
		close(thaw)
		waitStatus(t, cc, "its end", func(s copycat.Status) bool { return !stalled(s) })
		l.WaitFor(1)
	})
}

func TestDataDirWithTilde(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Chdir(t.TempDir())
	cfg := testConfig(t, "")
	cfg.CopyCatDataDir = "~/data"
	first := start(t, cfg)
	first.Shutdown()
	_, err := os.Stat(filepath.Join(home, "data", datadir.IdentityFile))
	noErrors(t, err, os.Rename(home, "~")) // where the first release put it
	if s := start(t, cfg).Status(); s.NodeID != first.Status().NodeID || !hasKind(copycat.ConditionSuspectConfig)(s) {
		t.Errorf("node %s became %s, with conditions %v", first.Status().NodeID, s.NodeID, s.Conditions)
	}
}

func TestUnmarkedSnapshotsAreKeptWhenNoneIsMissing(t *testing.T) {
	t.Parallel()
	other, _, otherDir := withSnapshot(t, copycat.ID{7}.String())
	other.Shutdown()
	cfg := testConfig(t, "")
	works(t, cfg).Shutdown()
	dir := filepath.Join(cfg.CopyCatDataDir, "snapshots")
	noErrors(t, os.RemoveAll(dir), os.Rename(otherDir, dir), os.Remove(filepath.Join(dir, stores.OwnerFile)))
	_ = refused(t, cfg, api.ErrForeignSnapshots)

	// Under a number that no replica has, the files could also be this node's own leftovers.
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.snap"))
	noErrors(t, err)
	orphan := filepath.Join(dir, "0000000000000000")
	noErrors(t, os.Rename(filepath.Dir(files[0]), orphan))
	for range 2 {
		start(t, cfg).Shutdown()
		_, err = os.Stat(filepath.Join(orphan+".unclaimed", filepath.Base(files[0])))
		noErrors(t, err)
	}
}

func hasCritical(conditions []health.Condition, kind condition.Kind) bool {
	return slices.ContainsFunc(health.Critical(conditions), func(c health.Condition) bool { return c.Kind == kind })
}
