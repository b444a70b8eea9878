package copycatbolt

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

const (
	// lockPatience lets a process that is ending release the file.
	lockPatience = time.Second
	// bbolt's writer must wait for all readers before it enlarges the memory map, and a snapshot reads for a long time.
	// So the map has room for this many more bytes from the start. That takes address space, but no memory.
	mapHeadroom = 64 << 30
)

// file is an open bbolt database.
type file struct {
	*bolt.DB
	watcher *watcher
	users   int // guarded by the store's mu
}

// openFile opens or creates the database at path, without writing to one that exists. bbolt takes finalPath for its path.
func openFile(path, finalPath string, mode fs.FileMode) (*file, error) {
	var size int64
	if info, err := os.Stat(path); err == nil {
		size = info.Size()
	}
	for headroom := min(mapHeadroom, math.MaxInt/4); ; headroom /= 8 {
		f, err := openMapped(path, finalPath, mode, int(min(size+int64(headroom), math.MaxInt)))
		if lacksAddressSpace := errors.Is(err, syscall.ENOMEM); !lacksAddressSpace || headroom == 0 {
			return f, err
		}
	}
}

func openMapped(path, finalPath string, mode fs.FileMode, mapSize int) (*file, error) {
	osFile, err := openAs(path, finalPath, mode)
	if err != nil {
		return nil, err
	}
	f, taken := &file{watcher: &watcher{}}, false
	opts := &bolt.Options{
		Timeout: lockPatience, InitialMmapSize: mapSize, FreelistType: bolt.FreelistMapType, Logger: f.watcher,
		NoFreelistSync: true, // or bbolt may write to a file that is then refused
		OpenFile: func(name string, flag int, mode fs.FileMode) (*os.File, error) {
			if taken { // Tx.CopyFile calls this too
				return os.OpenFile(name, flag, mode)
			}
			taken = true
			return osFile, nil
		},
	}
	err = catchCorruption(func() (err error) {
		f.DB, err = bolt.Open(finalPath, mode, opts)
		return err
	})
	if err != nil {
		abandon(osFile)
		return nil, explainOpen(err)
	}
	f.NoFreelistSync = false // without a stored freelist, each start would read the whole file
	if err := f.verify(path, osFile); err != nil {
		return nil, errors.Join(err, f.Close())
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

// verify checks that the locked file is still the one at path, and has all its pages.
func (f *file) verify(path string, osFile *os.File) error {
	opened, err := osFile.Stat()
	if err != nil {
		return err
	}
	atPath, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !os.SameFile(opened, atPath) {
		return ErrLocked // its holder has swapped in a new one
	}
	return f.View(func(tx *bolt.Tx) error {
		if opened.Size() < tx.Size() {
			return fmt.Errorf("%w: it has only %d of %d bytes", ErrCorrupt, opened.Size(), tx.Size())
		}
		return nil
	})
}

// read is View for this package's own reads, which must survive a corrupt page.
func (f *file) read(do func(*bolt.Tx) error) error {
	return f.View(func(tx *bolt.Tx) error { return catchCorruption(func() error { return do(tx) }) })
}

// write is the same for Update.
func (f *file) write(do func(*bolt.Tx) error) error {
	return catchCorruption(func() error { return f.Update(do) })
}
