package copycat

import (
	"errors"
	"os"
	"path"

	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/wal"
)

// watchStores fails the log within a monitorInterval of when the data directory, or a part of it,
// is deleted, replaced or unmounted. Writes to such files succeed, and no restart would find them.
func (n *node) watchStores() error {
	dir := n.cfg.CopyCatDataDir
	if err := errors.Join(n.files.Anchor(path.Join(dir, datadir.IdentityFile)), n.files.Anchor(wal.FormatFile(path.Join(dir, "wal")))); err != nil {
		return err
	}
	checkSnapshots, release, err := pinDirectory(n.env.fs, path.Join(dir, "snapshots"))
	if err != nil {
		return err
	}
	n.monitor.running.Go(func() {
		defer release()
		recorded := false
		n.repeat(nil, func() {
			// Other errors may pass, and the next write reports those that do not.
			if err := errors.Join(n.files.Check(), checkSnapshots(), n.wal.CheckFiles()); errors.Is(err, vfs.ErrDisplaced) && !errors.Is(err, ErrStorageFailed) {
				n.wal.Fail(err)
			} else if err == nil && !recorded && n.wal.Position().Batch > 0 {
				recorded = n.recordLogPosition() == nil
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
