package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// restoringFile holds the identity during a restore. Renaming it to IdentityFile commits the restore.
const restoringFile = IdentityFile + ".restoring"

// stores are the subdirectories with data. Each may be a mount point.
var stores = []string{"wal", "snapshots"}

// ErrNotEmpty is copycat.ErrNotEmpty.
var ErrNotEmpty = errors.New("directory is not empty")

// Restoring is a locked directory that is being filled from a backup. No node starts on it before Commit.
type Restoring struct {
	fs      vfs.FS
	dir     string
	lock    io.Closer
	created []string // directories that Abort removes, children first
	id      Identity
}

// BeginRestore claims a directory that is missing, empty, or left by an interrupted restore.
func BeginRestore(fsys vfs.FS, dir string, node id.Node, cluster id.Cluster) (*Restoring, error) {
	r := &Restoring{fs: fsys, dir: dir, id: Identity{Version: identityVersion, NodeID: node.String(), ClusterID: cluster.String()}}
	if err := r.claim(); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	err := r.clearStores()
	if err == nil {
		err = r.writeIdentity()
	}
	if err != nil {
		return nil, errors.Join(err, r.Abort())
	}
	return r, nil
}

// SetAncestor records the cluster that the backup was taken from, and its final level if that is known.
func (r *Restoring) SetAncestor(cluster string, finalLevel uint32) error {
	r.id.Ancestors, r.id.Upgrade.Final = []string{cluster}, finalLevel
	return r.writeIdentity()
}

func (r *Restoring) writeIdentity() error {
	identity, err := json.MarshalIndent(r.id, "", "  ")
	if err != nil {
		return err
	}
	return WriteFile(r.fs, r.dir, restoringFile, append(identity, '\n'))
}

func (r *Restoring) claim() (err error) {
	if err := r.checkEmpty(); err != nil { // before the lock file is created
		return err
	}
	for _, name := range append(slices.Clone(stores), ".") {
		there, err := r.fs.Exists(path.Join(r.dir, name))
		if err != nil {
			return err
		}
		if !there {
			r.created = append(r.created, name)
		}
	}
	if err := makeDataDir(r.fs, r.dir); err != nil {
		return err
	}
	if r.lock, err = r.fs.Lock(path.Join(r.dir, LockFile)); err != nil {
		return err
	}
	if err := r.checkEmpty(); err != nil {
		return errors.Join(err, r.lock.Close())
	}
	return nil
}

func (r *Restoring) checkEmpty() error {
	names, err := Contents(r.fs, r.dir)
	if err != nil {
		return err
	}
	interrupted := slices.Contains(names, restoringFile)
	for _, name := range names {
		unused := name == LockFile || name == restoringFile || name == restoringFile+".new"
		if slices.Contains(stores, name) {
			files, err := Contents(r.fs, path.Join(r.dir, name))
			unused = err == nil && (interrupted || len(files) == 0)
		}
		if !unused {
			return fmt.Errorf("%w: it contains %q", ErrNotEmpty, name)
		}
	}
	return nil
}

// clearStores durably empties the stores.
func (r *Restoring) clearStores() error {
	for _, store := range stores {
		dir := path.Join(r.dir, store)
		names, err := Contents(r.fs, dir)
		for _, name := range names {
			err = errors.Join(err, r.fs.RemoveAll(path.Join(dir, name)))
		}
		if err == nil && len(names) > 0 {
			err = r.fs.SyncDir(dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Commit turns the directory into a node's and unlocks it. The stores must be closed. After an error the
// restore is either complete or aborted.
func (r *Restoring) Commit() error {
	if err := r.fs.Rename(path.Join(r.dir, restoringFile), path.Join(r.dir, IdentityFile)); err != nil {
		return errors.Join(err, r.Abort())
	}
	return errors.Join(r.fs.SyncDir(r.dir), r.lock.Close())
}

// Abort removes what the restore has written, and unlocks the directory.
func (r *Restoring) Abort() error {
	err := r.clearStores()
	if err == nil {
		err = r.remove(restoringFile+".new", restoringFile)
	}
	if err != nil {
		return errors.Join(err, r.lock.Close())
	}
	// Removed after the unlock, the lock file could already be another process's. Windows refuses
	// to remove it before; the directory then stays, and counts as empty.
	if r.remove(LockFile) != nil {
		return r.lock.Close()
	}
	return errors.Join(r.lock.Close(), r.remove(r.created...))
}

func (r *Restoring) remove(names ...string) error {
	for _, name := range names {
		if err := r.fs.Remove(path.Join(r.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// refuseRestoring keeps a node from starting empty where a restore was interrupted.
func (d *Dir) refuseRestoring() error {
	interrupted, err := d.fs.Exists(path.Join(d.dir, restoringFile))
	if interrupted {
		return errors.New("a restore into it was interrupted: run the restore again")
	}
	return err
}
