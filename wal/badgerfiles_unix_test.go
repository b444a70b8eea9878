//go:build unix

package wal

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

// Badger leaves the modes of its tables to the umask, so only their directory keeps other users out.
func TestColdStoreIsClosedToOtherUsers(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "cold")
	cold, err := openBadger(dir, slog.New(slog.DiscardHandler))
	if err == nil {
		err = cold.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory is %v: %v", info, err)
	}
}
