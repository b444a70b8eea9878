//go:build !linux && !darwin && !freebsd && !windows

package vfs

import (
	"errors"
	"os"
	"syscall"
)

func openFile(name string, flag int) (*os.File, error) { return os.OpenFile(name, flag, filePerm) }

func isNoSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) }

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// lockFile refuses: a data directory that two processes may share is not safe,
// and this system has no lock that we know to end with its process.
func lockFile(*os.File) error { return errors.ErrUnsupported }

func volumeSpace(string) (Space, error) { return Space{}, errors.ErrUnsupported }

func unlockFile(*os.File) error { return nil }

// CanOpen checks that the process may open so many more files: no limit is known here.
func CanOpen(int) error { return nil }
