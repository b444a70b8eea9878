//go:build unix

package userkey

import (
	"fmt"
	"os"
	"syscall"
)

// checkPrivate refuses a file whose content another user may know.
func checkPrivate(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != os.Geteuid() {
		return fmt.Errorf("it belongs to another user (uid %d)", stat.Uid)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return fmt.Errorf("its mode is %04o instead of 0600, which opens it to other users", mode)
	}
	return nil
}
