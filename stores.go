package copycat

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/wal"
)

// openStores opens what is on disk.
func (n *node) openStores() error {
	fail := func(err error) error { return fmt.Errorf("%w: %s: %w", ErrDataDir, n.cfg.CopyCatDataDir, err) }
	if err := cmp.Or(n.findLog(), n.checkSnapshotOwner()); err != nil {
		return fail(err)
	}
	expected, err := n.expectLog()
	if err != nil {
		return fail(err)
	}
	n.wal, err = wal.OpenExpecting(wal.Options{FS: n.files, Dir: path.Join(n.cfg.CopyCatDataDir, "wal"), Cold: n.env.cold, Syncs: &n.meters.fsync, CacheBytes: n.cfg.memoryShares().cache, Logger: n.log}, expected)
	if errors.Is(err, wal.ErrNewerFormat) {
		err = fmt.Errorf("%w: %w", ErrNewerFormat, err)
	}
	if err != nil {
		return fail(err)
	}
	if err := n.recordLogPosition(); err != nil {
		return err
	}
	n.wal.Start()
	if err := n.openSnapshots(expected.HighestGroup == 0); err != nil {
		return fail(err)
	}
	if err := n.files.Remove(path.Join(n.cfg.CopyCatDataDir, acceptLossFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fail(err) // it would accept the next loss, too
	}
	if err := n.watchStores(); err != nil {
		return fail(err)
	}
	return nil
}

// findLog refuses a directory whose log is gone, as where a disk of its own is not
// mounted: a new one would know none of the replicas that were here, and what is left of
// them would be swept away. Who has been in a cluster had begun a log by then, and made the
// directory for snapshots after it. Whoever wants to go on without removes that, too.
func (n *node) findLog() error {
	logs, snapshots := path.Join(n.cfg.CopyCatDataDir, "wal"), path.Join(n.cfg.CopyCatDataDir, "snapshots")
	segments, begun, err := wal.Look(n.env.fs, logs)
	if err != nil || segments || n.dir.Identity().Cluster.IsZero() {
		return err
	}
	if cold, err := wal.HasCold(n.env.fs, logs); err != nil || cold {
		return cmp.Or(err, fmt.Errorf("this node was in a cluster, and there is no log in %s but its cold store: bring the rest back, or remove that directory and %s, to go on without the replicas that were here", logs, snapshots))
	}
	there, err := n.env.fs.Exists(snapshots)
	if err != nil || !there {
		return err
	}
	if begun {
		left, err := datadir.Contents(n.env.fs, snapshots)
		if err != nil || len(left) == 0 && n.dir.Identity().Log.Segment == 0 {
			return err
		}
	}
	return fmt.Errorf("this node was in a cluster, and there is no log in %s: bring it back, or remove %s too, to go on without the replicas that were here", logs, snapshots)
}
