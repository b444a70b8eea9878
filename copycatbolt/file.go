package copycatbolt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/copycat-replication/copycat/internal/sys/pace"
)

const (
	// lockPatience lets a process that is ending release the file.
	lockPatience = time.Second
	lockPoll     = 50 * time.Millisecond
	// bbolt's writer must wait for all readers before it enlarges the memory map, and a snapshot reads for a long time.
	// So the map has room for this many more bytes from the start. That takes address space, but no memory.
	mapHeadroom = 64 << 30
)

// file is an open bbolt database, which this process has locked.
type file struct {
	*bolt.DB
	osFile *os.File
	closed chan struct{}

	users             int  // guarded by the store's mu
	hasUnsyncedCommit bool // guarded by the store's writing: see lockForWriting
	hasSuccessor      bool // another handle shares its lock. Set by a user
}

// createFile makes an empty database at path, where no file may be. bbolt takes finalPath for its path.
func createFile(path, finalPath string) (*file, error) {
	osFile, err := openAs(path, finalPath, 0o600)
	if err != nil {
		return nil, err
	}
	return takeOver(osFile, true)
}

// openFile opens the database at path, and does not write to it. The result is writable only if the file is a copy.
//
// Any other file is refused or replaced, and may lack a stored freelist. To open that for writing, bbolt would scan it
// on a goroutine of its own, where a corrupt page ends the process.
func openFile(path string) (*file, error) {
	osFile, err := openAs(path, path, 0o600)
	if err != nil {
		return nil, err
	}
	readOnly, err := takeOver(osFile, false)
	if err != nil {
		return nil, err
	}
	isCopy := false
	err = readOnly.read(func(tx *bolt.Tx) error {
		if err := verifyFile(path, readOnly.osFile, tx); err != nil {
			return err
		}
		_, err := requireMeta(tx)
		isCopy = err == nil // the replica explains any error
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, readOnly.close())
	}
	if !isCopy {
		return readOnly, nil
	}
	writable, err := readOnly.successor()
	return writable, errors.Join(err, readOnly.close())
}

// verifyFile checks that the locked file is still the one at path, and has all its pages.
func verifyFile(path string, osFile *os.File, tx *bolt.Tx) error {
	opened, err := osFile.Stat()
	if err != nil {
		return err
	}
	atPath, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case !os.SameFile(opened, atPath):
		return ErrLocked // its holder has swapped in a new one
	case opened.Size() < tx.Size():
		return fmt.Errorf("%w: it has only %d of %d bytes", ErrCorrupt, opened.Size(), tx.Size())
	}
	return nil
}

// takeOver locks a file and gives it to bbolt. It closes osFile.
func takeOver(osFile *os.File, writable bool) (*file, error) {
	defer func() { _ = osFile.Close() }() // bbolt gets a duplicate
	if err := awaitLock(osFile); err != nil {
		return nil, err
	}
	f, err := mapFile(osFile, writable)
	if err != nil {
		unlock(osFile)
		return nil, err
	}
	if err := awaitLock(osFile); err != nil { // bbolt has made it a shared lock for reading
		return nil, errors.Join(err, f.close())
	}
	return f, nil
}

func awaitLock(osFile *os.File) error {
	ctx, cancel := context.WithTimeout(context.Background(), lockPatience)
	defer cancel()
	err := tryLock(osFile)
	for errors.Is(err, ErrLocked) && pace.Sleep(ctx, lockPoll) == nil {
		err = tryLock(osFile)
	}
	return err
}

// mapFile opens a duplicate of a locked file, with as much headroom as the address space allows.
func mapFile(osFile *os.File, writable bool) (*file, error) {
	info, err := osFile.Stat()
	if err != nil {
		return nil, err
	}
	for headroom := min(mapHeadroom, math.MaxInt/4); ; headroom /= 8 {
		f, err := mapBytes(osFile, writable, int(min(info.Size()+int64(headroom), math.MaxInt)))
		if lacksAddressSpace := errors.Is(err, syscall.ENOMEM); !lacksAddressSpace || headroom == 0 {
			return f, err
		}
	}
}

func mapBytes(original *os.File, writable bool, mapSize int) (*file, error) {
	osFile, err := duplicate(original)
	if err != nil {
		return nil, err
	}
	f, taken := &file{osFile: osFile, closed: make(chan struct{})}, false
	opts := &bolt.Options{
		ReadOnly: !writable, Timeout: lockPatience, InitialMmapSize: mapSize, FreelistType: bolt.FreelistMapType,
		OpenFile: func(name string, flag int, mode fs.FileMode) (*os.File, error) {
			if taken { // Tx.CopyFile calls this too
				return os.OpenFile(name, flag, mode)
			}
			taken = true
			return osFile, nil
		},
	}
	err = catchCorruption(func() (err error) {
		f.DB, err = bolt.Open(osFile.Name(), 0, opts)
		return err
	})
	if err != nil {
		_ = osFile.Close() // bbolt has closed it, unless it has panicked
		return nil, explainOpen(err)
	}
	return f, nil
}

func explainOpen(err error) error {
	_, isSystemError := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return ErrLocked
	case isSystemError || errors.Is(err, ErrCorrupt):
		return err
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}

// successor opens a second handle for writing, which shares the lock and keeps it after f has closed.
func (f *file) successor() (*file, error) {
	next, err := mapFile(f.osFile, true)
	if err != nil {
		return nil, errors.Join(err, tryLock(f.osFile)) // bbolt has released the lock
	}
	f.hasSuccessor = true
	return next, nil
}

// reopen returns the successor of a file whose last commit is visible, but was not synced. The kernel has marked the
// meta pages clean, so it writes them again first. Otherwise a crash could bring back a state whose pages were reused.
func (f *file) reopen() (*file, error) {
	metaPages := make([]byte, 2*f.Info().PageSize)
	if _, err := f.osFile.ReadAt(metaPages, 0); err != nil {
		return nil, err
	}
	if _, err := f.osFile.WriteAt(metaPages, 0); err != nil {
		return nil, err
	}
	if err := f.Sync(); err != nil {
		return nil, err
	}
	return f.successor()
}

func (f *file) close() error {
	defer close(f.closed)
	if !f.hasSuccessor {
		unlock(f.osFile) // bbolt does that only for a writable file, and a child process may share the descriptor
		return f.Close()
	}
	err := f.osFile.Close() // first, so that bbolt cannot release the lock
	_ = f.Close()           // it unmaps the file, and then misses the descriptor
	return err
}

// read is View for this package's own reads, which must survive a corrupt page.
func (f *file) read(do func(*bolt.Tx) error) error {
	return f.View(func(tx *bolt.Tx) error { return catchCorruption(func() error { return do(tx) }) })
}

// write is the same for Update.
func (f *file) write(do func(*bolt.Tx) error) error {
	return catchCorruption(func() error { return f.Update(do) })
}

// prefetch reads the file in order before a scan. bbolt turns the kernel's read-ahead off for its memory map, so the scan
// of a file that is not cached would wait for each page.
func (f *file) prefetch(ctx context.Context, tx *bolt.Tx) error {
	_, err := io.CopyBuffer(contextWriter{ctx, io.Discard}, io.NewSectionReader(f.osFile, 0, tx.Size()), make([]byte, bufferSize))
	return err
}

// contextWriter fails once its context has ended.
type contextWriter struct {
	ctx context.Context
	to  io.Writer
}

func (w contextWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.to.Write(p)
}
