package copycat

import (
	"errors"
	"os"
	"path"

	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/wal"
)

// auditBatch is how many replicas have their snapshot files checked in one monitorInterval.
const auditBatch = 256

// watchStores fails the log within a monitorInterval of when the data directory, or a part of it,
// is deleted, replaced or unmounted. Writes to such files succeed, and no restart would find them.
// Snapshot files that vanish from an intact directory are replaced instead.
func (n *node) watchStores() error {
	dir := n.cfg.CopyCatDataDir
	if err := errors.Join(n.files.Anchor(path.Join(dir, datadir.IdentityFile)), n.files.Anchor(wal.FormatFile(path.Join(dir, "wal")))); err != nil {
		return err
	}
	checkSnapshots, release, err := pinDirectory(n.env.fs, n.snapshotDir())
	if err != nil {
		return err
	}
	n.monitor.running.Go(func() {
		defer release()
		recorded, audited := false, uint(0)
		n.repeat(nil, func() {
			if err := errors.Join(n.files.Check(), checkSnapshots(), n.checkSnapshotOwner(), n.wal.CheckFiles()); err != nil {
				// Other errors may pass, and the next write reports those that do not.
				if (errors.Is(err, vfs.ErrDisplaced) || errors.Is(err, raftgroup.ErrForeignSnapshots)) && !errors.Is(err, ErrStorageFailed) {
					n.wal.Fail(err)
				}
				return
			}
			if !recorded && n.wal.Position().Batch > 0 {
				recorded = n.recordLogPosition() == nil
			}
			if n.ready.Load() {
				audited = n.host.Load().AuditSnapshots(audited, auditBatch)
			}
		})
	})
	return nil
}

// pinDirectory returns a check that dir is still the same directory. It holds the directory open,
// so that a new one cannot get its inode number. Only the system's file system can be checked.
func pinDirectory(fsys vfs.FS, dir string) (check func() error, release func(), _ error) {
	if _, system := fsys.(vfs.OS); !system {
		return func() error { return nil }, func() {}, nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return func() error { return vfs.CheckInfo(info, dir) }, func() { _ = f.Close() }, nil
}
