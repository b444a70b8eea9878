//go:build linux || darwin || freebsd

package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func openFile(name string, flag int) (*os.File, error) { return os.OpenFile(name, flag, filePerm) }

func isNoSpace(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
}

// lockFile takes a flock, which belongs to the open file: another handle of
// the same process is refused like another process.
func lockFile(f *os.File) error {
	err := ignoringEINTR(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) })
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

func unlockFile(f *os.File) error {
	return ignoringEINTR(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) })
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// CanOpen checks that the process may open n more files. It holds two descriptors at most: were it to
// take all that it counts, others would find none just when they are few.
func CanOpen(n int) error {
	fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("open", err)
	}
	defer unix.Close(fd)
	for free := fd; n > 1; n-- {
		switch free, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, free+1); {
		case errors.Is(err, unix.EINVAL): // the last one was the highest that there may be
			return unix.EMFILE
		case err != nil:
			return os.NewSyscallError("fcntl", err)
		}
		if err := unix.Close(free); err != nil {
			return os.NewSyscallError("close", err)
		}
	}
	return nil
}
