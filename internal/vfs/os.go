package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// Files and directories are for their owner alone, because other users may share the owner's group, as all do on macOS.
const (
	filePerm = 0o600
	dirPerm  = 0o700
)

// OS is the file system of the operating system. Use it as OS{}.
//
// Linux has everything: fdatasync, fallocate, flock, fsync of directories.
// macOS and FreeBSD sync data and metadata alike and reserve blocks by writing
// zeros. Windows cannot sync a directory, so SyncDir does nothing there and
// names are as durable as NTFS makes them.
type OS struct{}

var _ FS = OS{}

// osFile is a File on an *os.File.
type osFile struct {
	*os.File
	ahead  ahead
	direct *direct // nil: writes go through the page cache
}

var _ File = (*osFile)(nil)

// wrapOS marks a full disk or an exhausted quota as ErrNoSpace and keeps the cause.
func wrapOS(err error) error {
	if isNoSpace(err) && !errors.Is(err, ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

func openOS(name string, flag int) (File, error) {
	f, err := openFile(filepath.FromSlash(name), flag)
	if err != nil {
		return nil, wrapOS(err)
	}
	return &osFile{File: f}, nil
}

// Create implements FS.
func (OS) Create(name string) (File, error) {
	return openOS(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

// Open implements FS.
func (OS) Open(name string) (File, error) { return openOS(name, os.O_RDONLY) }

// OpenReadWrite implements FS.
func (OS) OpenReadWrite(name string) (File, error) { return openOS(name, os.O_RDWR) }

// Remove implements FS.
func (OS) Remove(name string) error { return wrapOS(os.Remove(filepath.FromSlash(name))) }

// RemoveAll implements FS.
func (OS) RemoveAll(name string) error { return wrapOS(os.RemoveAll(filepath.FromSlash(name))) }

// Rename implements FS.
func (OS) Rename(oldname, newname string) error {
	return wrapOS(os.Rename(filepath.FromSlash(oldname), filepath.FromSlash(newname)))
}

// MkdirAll implements FS.
func (OS) MkdirAll(dir string) error { return wrapOS(os.MkdirAll(filepath.FromSlash(dir), dirPerm)) }

// List implements FS.
func (OS) List(dir string) ([]string, error) {
	f, err := os.Open(filepath.FromSlash(dir))
	if err != nil {
		return nil, err
	}
	names, err := f.Readdirnames(-1)
	err = errors.Join(err, f.Close())
	slices.Sort(names)
	return names, err
}

// Exists implements FS.
func (OS) Exists(name string) (bool, error) {
	_, err := os.Stat(filepath.FromSlash(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// SyncDir implements FS.
func (OS) SyncDir(dir string) error { return wrapOS(syncDir(filepath.FromSlash(dir))) }

// Lock implements FS.
func (OS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(filepath.FromSlash(name), os.O_RDWR|os.O_CREATE, filePerm)
	if err != nil {
		return nil, wrapOS(err)
	}
	if err := lockFile(f); err != nil {
		// The lock error is what matters; nothing was written.
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: name, Err: err}, f.Close())
	}
	return heldLock{f}, nil
}

// heldLock gives a lock up by name before it closes the file: a process that this
// one is just starting has all its files for a moment, and the lock with them.
type heldLock struct{ f *os.File }

func (l heldLock) Close() error { return wrapOS(errors.Join(unlockFile(l.f), l.f.Close())) }

// Free implements FS.
func (o OS) Free(dir string) (uint64, error) {
	space, err := o.Space(dir)
	return space.Free, err
}

// Space serves SpaceOf.
func (OS) Space(dir string) (Space, error) {
	space, err := volumeSpace(filepath.FromSlash(dir))
	if err != nil {
		return Space{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return space, nil
}

// WriteAt implements io.WriterAt.
func (f *osFile) WriteAt(p []byte, off int64) (int, error) {
	var to target = plain{f.File}
	if f.direct != nil {
		to = f.direct
	}
	n, err := f.ahead.write(to, p, off)
	return n, wrapOS(err)
}

// Preallocate implements File.
func (f *osFile) Preallocate(n int64) error {
	if n <= 0 {
		return nil
	}
	st, err := f.Stat()
	if err != nil {
		return wrapOS(err)
	}
	unwritten, err := preallocate(f.File, n)
	if err != nil {
		return wrapOS(&fs.PathError{Op: "preallocate", Path: f.Name(), Err: err})
	}
	if unwritten && st.Size() == 0 {
		f.ahead.begin(n)
	}
	return nil
}

// Close implements io.Closer.
func (f *osFile) Close() error {
	err := f.File.Close()
	if f.direct != nil {
		err = errors.Join(err, f.direct.close())
	}
	return err
}

// Truncate implements File.
func (f *osFile) Truncate(n int64) error {
	return wrapOS(f.File.Truncate(n))
}

// Size implements File.
func (f *osFile) Size() (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Sync implements File.
func (f *osFile) Sync() error { return wrapOS(f.File.Sync()) }

// SyncData implements File.
func (f *osFile) SyncData() error {
	if err := f.sync(); err != nil {
		return wrapOS(&fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err})
	}
	return nil
}

func (f *osFile) sync() error {
	if f.direct != nil {
		if failed := f.direct.zerosFailed.Load(); failed != nil {
			return *failed
		}
	}
	return syncData(f.File)
}

// preallocateZeros extends f to n bytes by writing zeros, which reserves the
// blocks where the system has no call for it. What the file already holds is
// left alone, holes included.
func preallocateZeros(f *os.File, n int64) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	_, err = writePieces(f, st.Size(), n, int64(len(manyZeros)))
	return err
}

// ignoringEINTR repeats a system call that a signal interrupted.
func ignoringEINTR(call func() error) error {
	for {
		if err := call(); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// IsLocked reports whether somebody is known to hold the lock of a file or directory of the operating system's.
func IsLocked(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	if err = lockFile(f); err == nil {
		err = unlockFile(f) // a child that is being started would keep it
	}
	return errors.Is(err, ErrLocked)
}
