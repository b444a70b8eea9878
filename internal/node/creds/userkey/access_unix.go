//go:build unix

package userkey

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// checkPrivate refuses a file whose content another user may know.
func checkPrivate(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if uid := owner(info); uid != os.Geteuid() {
		return fmt.Errorf("it belongs to another user (uid %d), so HOME or XDG_CONFIG_HOME may be that user's", uid)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return fmt.Errorf("its mode is %04o instead of 0600, which opens it to other users", mode)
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
