package stores

import (
	"errors"
	"os"
	"path"

	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// anchor remembers which files make up the directory, for Check.
func (s *Stores) anchor() (err error) {
	if err := errors.Join(s.Files.Anchor(path.Join(s.Path, datadir.IdentityFile)), s.Files.Anchor(wal.FormatFile(path.Join(s.Path, "wal")))); err != nil {
		return err
	}
	s.checkSnapshots, s.release, err = pinDirectory(s.FS, s.snapshotDir())
	return err
}

// Check fails the log if the data directory, or a part of it, is deleted, replaced or unmounted. Writes to
// such files succeed, and no restart would find them. Calls must not overlap.
func (s *Stores) Check() (intact bool) {
	if err := errors.Join(s.Files.Check(), s.checkSnapshots(), s.checkSnapshotOwner(), s.Log.CheckFiles()); err != nil {
		// Other errors may pass, and the next write reports those that do not.
		if (errors.Is(err, vfs.ErrDisplaced) || errors.Is(err, api.ErrForeignSnapshots)) && !errors.Is(err, wal.ErrFailed) {
			s.Log.Fail(err)
		}
		return false
	}
	if !s.recorded && s.Log.Position().Batch > 0 {
		s.recorded = s.recordLogPosition() == nil
	}
	return true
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
