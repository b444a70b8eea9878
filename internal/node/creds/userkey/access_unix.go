//go:build unix

package userkey

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// othersAccess has the permission bits of the file's group and of all users.
const othersAccess fs.FileMode = 0o077

// makePrivate takes other users' access away from a file of this user. Kubernetes' fsGroup grants it at each mount.
// It refuses another user's file, and a file whose mode cannot be changed.
func makePrivate(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if uid := owner(info); uid != os.Geteuid() {
		return fmt.Errorf("it belongs to another user (uid %d), so HOME or XDG_CONFIG_HOME may be that user's", uid)
	}
	if mode := info.Mode().Perm(); mode&othersAccess != 0 {
		_ = f.Chmod(mode &^ othersAccess) // a file system without modes reports success, so only the result counts
		if info, err = f.Stat(); err != nil {
			return err
		}
	}
	if mode := info.Mode().Perm(); mode&othersAccess != 0 {
		return fmt.Errorf("its mode is %04o, which opens it to other users, and cannot be changed to 0600", mode)
	}
	return nil
}

// checkMayCreate keeps root out of another user's home, which sudo may have left in HOME. That user could not use
// the new directories.
func checkMayCreate(path string) error {
	for dir := filepath.Dir(path); os.Geteuid() == 0 && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && owner(info) != 0 {
			return fmt.Errorf("%s belongs to another user", dir)
		} else if err == nil {
			break
		}
	}
	return nil
}

// owner returns -1 if the file system does not tell.
func owner(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return -1
}
