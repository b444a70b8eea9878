//go:build unix

package wal

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestGroupMayReadBadgerFilesLikeTheLog(t *testing.T) {
	t.Parallel()
	for _, mode := range []fs.FileMode{0o600, 0o640} {
		dir := t.TempDir()
		if err := errors.Join(os.WriteFile(FormatFile(dir), nil, mode), os.Chmod(FormatFile(dir), mode)); err != nil {
			t.Fatal(err)
		}
		cold, err := openBadger(filepath.Join(dir, "cold"), slog.New(slog.DiscardHandler))
		if err == nil {
			err = cold.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"MANIFEST", "KEYREGISTRY"} {
			info, err := os.Stat(filepath.Join(dir, "cold", name))
			if err != nil {
				t.Fatal(err)
			}
			if info.Mode() != mode {
				t.Errorf("%s has mode %v, the log %v", name, info.Mode(), mode)
			}
		}
	}
}
