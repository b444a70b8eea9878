//go:build unix

package copycatbolt

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// openAs opens or creates the file at path, with the name that it will have after a rename.
func openAs(path, name string, mode fs.FileMode) (*os.File, error) {
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_CREAT|syscall.O_CLOEXEC, uint32(mode.Perm()))
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// tryLock takes the lock that bbolt takes, without waiting.
func tryLock(f *os.File) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return os.NewSyscallError("flock", err)
}

// abandon unlocks and closes a file, also one that bbolt has failed to open. After a panic bbolt has left it mapped, so that
// closing it would keep the lock. After an error bbolt has closed it, and both calls fail harmlessly.
func abandon(f *os.File) {
	if conn, err := f.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { _ = syscall.Flock(int(fd), syscall.LOCK_UN) })
	}
	_ = f.Close()
}
