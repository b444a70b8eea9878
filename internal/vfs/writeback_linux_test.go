package vfs

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// On overlayfs, write-back must report that it did nothing, so that AwaitWriteBack syncs instead.
func TestWriteBackFallsBackOnOverlayfs(t *testing.T) {
	t.Parallel()
	merged := t.TempDir()
	layers := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", t.TempDir(), t.TempDir(), t.TempDir())
	if err := unix.Mount("overlay", merged, "overlay", 0, layers); err != nil {
		t.Skipf("cannot mount overlayfs: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(merged, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	for dir, want := range map[string]bool{merged: false, t.TempDir(): true} {
		f, err := os.Create(filepath.Join(dir, "file"))
		if err != nil {
			t.Fatal(err)
		}
		if done, err := (&osFile{File: f}).awaitWriteBack(0, 1); done != want || err != nil {
			t.Errorf("%s: written back: %v, %v, want %v", dir, done, err, want)
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}
}
