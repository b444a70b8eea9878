//go:build unix && !aix && !solaris

package local

import (
	"errors"
	"os"
	"syscall"
)

// lock locks a file until it is closed here and in every child that inherits it.
func lock(path string, exclusive bool) (*os.File, error) {
	mode, how := os.O_RDONLY, syscall.LOCK_SH
	if exclusive {
		mode, how = os.O_RDWR|os.O_CREATE, syscall.LOCK_EX
	}
	file, err := os.OpenFile(path, mode, 0o600)
	if err != nil {
		return nil, err
	}
	if err = syscall.Flock(int(file.Fd()), how|syscall.LOCK_NB); err == nil {
		return file, nil
	} else if errors.Is(err, syscall.EWOULDBLOCK) {
		err = errRunning
	}
	return nil, errors.Join(err, file.Close())
}
