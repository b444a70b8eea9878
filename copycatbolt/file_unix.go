//go:build unix

package copycatbolt

import (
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

// abandon releases a file that bbolt has failed to open. After a panic bbolt has left it mapped, so that closing it
// would keep the lock. After an error bbolt has closed it, and both calls fail harmlessly.
func abandon(f *os.File) {
	if conn, err := f.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { _ = syscall.Flock(int(fd), syscall.LOCK_UN) })
	}
	_ = f.Close()
}
