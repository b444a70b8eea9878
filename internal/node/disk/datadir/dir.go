package datadir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// LockFile is locked by the process that uses a data directory.
const LockFile = "LOCK"

// ErrUnusable is copycat.ErrDataDir.
var ErrUnusable = errors.New("data directory is not usable")

// Dir is the directory of one node, locked against other processes.
type Dir struct {
	fs   vfs.FS
	dir  string
	lock io.Closer

	writing iolock.Mutex // held over a change and its file: one must not overtake another
	unsaved bool         // id has changes that the file lacks; guarded by writing
	mu      sync.Mutex   // guards id; taken after writing, and never held over the disk
	id      Identity
}

// Open locks a directory and reads its identity, or makes one. The
// incarnation is counted up, durably, before anybody learns of it.
func Open(fsys vfs.FS, dir string, now time.Time, entropy io.Reader) (*Dir, error) {
	fail := func(err error) (*Dir, error) {
		return nil, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	if err := makeDataDir(fsys, dir); err != nil {
		return fail(err)
	}
	lock, err := fsys.Lock(path.Join(dir, LockFile))
	if err != nil {
		return fail(err)
	}
	d := &Dir{fs: fsys, dir: dir, lock: lock}
	if err := d.load(now, entropy); err != nil {
		return fail(errors.Join(err, lock.Close()))
	}
	return d, nil
}

// makeDataDir makes the directory so that it survives a crash: without its name
// in the parent, all that was synced below it is gone.
func makeDataDir(fsys vfs.FS, dir string) error {
	there, err := fsys.Exists(dir)
	if err != nil {
		return err
	}
	if !there {
		return vfs.MkdirAllSync(fsys, dir)
	}
	if err := fsys.MkdirAll(dir); err != nil {
		return err // it is no directory
	}
	// An earlier process may have made it and died before it synced the name.
	// More likely an operator has, in a directory that this process may not read
	// or that is on a read-only file system: then there is nothing to make good.
	_ = fsys.SyncDir(path.Dir(dir))
	return nil
}

func (d *Dir) load(now time.Time, entropy io.Reader) (err error) {
	d.id, err = ReadIdentity(d.fs, d.dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := cmp.Or(d.refuseRestoring(), d.refuseRemains()); err != nil {
			return err
		}
		d.id.Version = identityVersion
		if d.id.Node, err = id.NewNode(now, entropy); err != nil {
			return fmt.Errorf("make node ID: %w", err)
		}
		d.id.NodeID = d.id.Node.String()
	case err != nil:
		return err
	default:
		if err := d.id.parse(); err != nil {
			return fmt.Errorf("%s: %w", IdentityFile, err)
		}
	}
	return d.write(func(i *Identity) { i.Incarnation++ })
}

// refuseRemains refuses a directory that holds a log but no identity: a new
// identity would vote with an old one's log.
func (d *Dir) refuseRemains() error {
	for _, name := range stores {
		names, err := Contents(d.fs, path.Join(d.dir, name))
		if err != nil {
			return err
		}
		if len(names) > 0 {
			return fmt.Errorf("%s is missing, but %s is there: restore the file, or start with an empty directory", IdentityFile, name)
		}
	}
	return nil
}

// Identity returns a copy of the identity. It does not wait for the disk.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.id
}

// Change changes the identity, durably: the file is replaced whole. An error is
// ErrUnusable.
func (d *Dir) Change(f func(*Identity)) error {
	if err := d.write(f); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrUnusable, d.dir, err)
	}
	return nil
}

func (d *Dir) write(f func(*Identity)) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	next := d.Identity()
	f(&next)
	if !next.Cluster.IsZero() {
		next.ClusterID = next.Cluster.String()
	}
	data, err := json.MarshalIndent(&next, "", "  ")
	if err != nil {
		return err
	}
	if err := WriteFile(d.fs, d.dir, IdentityFile, append(data, '\n')); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.id, d.unsaved = next, false
	return nil
}

// Amend changes the identity in memory, for a change that must take effect on a full disk too, and that a crash may
// lose. Save or the next Change stores it.
func (d *Dir) Amend(f func(*Identity)) {
	d.writing.Lock()
	defer d.writing.Unlock()
	next := d.Identity()
	f(&next)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.id, d.unsaved = next, true
}

// Save stores what Amend has changed, if anything. An error is ErrUnusable.
func (d *Dir) Save() error {
	d.writing.Lock()
	unsaved := d.unsaved
	d.writing.Unlock()
	if !unsaved {
		return nil
	}
	return d.Change(func(*Identity) {})
}

// RecoveredFile is an empty file that copycat recover leaves in a directory, for the node's next start.
const RecoveredFile = "recovered"

// TakeRecovered removes RecoveredFile, and reports whether it was there.
func (d *Dir) TakeRecovered() bool {
	return d.fs.Remove(path.Join(d.dir, RecoveredFile)) == nil && d.fs.SyncDir(d.dir) == nil
}

// Append adds data to the end of a file in the directory, durably. It creates the file if needed.
func (d *Dir) Append(name string, data []byte) (err error) {
	d.writing.Lock()
	defer d.writing.Unlock()
	f, err := d.fs.OpenReadWrite(path.Join(d.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		f, err = d.fs.Create(path.Join(d.dir, name))
	}
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		_, err = f.WriteAt(data, size)
	}
	return errors.Join(err, f.Sync(), f.Close(), d.fs.SyncDir(d.dir))
}

// Close releases the lock.
func (d *Dir) Close() error { return d.lock.Close() }

// WriteFile replaces a small file: after a crash there is the old one or the new one.
func WriteFile(fsys vfs.FS, dir, name string, data []byte) error {
	return vfs.ReplaceFile(fsys, path.Join(dir, name), ".new", data)
}

// Contents lists a directory without what file systems and tools put into an empty one, such as
// lost+found at a mount point. A directory that does not exist is empty.
func Contents(fsys vfs.FS, dir string) ([]string, error) {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, ".") || name == "lost+found" || name == "System Volume Information" || name == "$RECYCLE.BIN"
	}), err
}
