package vfs_test

import (
	"bytes"
	"errors"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// Writing back changes nothing of a file, in the system's and in memory.
func TestWriteBack(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	must(t, mem.MkdirAll("d"))
	for _, c := range []struct {
		fs   vfs.FS
		name string
	}{{vfs.OS{}, filepath.ToSlash(filepath.Join(t.TempDir(), "f"))}, {mem, "d/f"}} {
		f, err := c.fs.Create(c.name)
		must(t, err)
		want := bytes.Repeat([]byte("copycat "), 64<<10)
		_, err = f.WriteAt(want, 0)
		must(t, err)
		must(t, vfs.StartWriteBack(f, 0, int64(len(want))))
		must(t, vfs.AwaitWriteBack(f, 0, int64(len(want))))
		must(t, f.Sync())
		got := make([]byte, len(want))
		if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %v", c.name, err)
		}
		must(t, f.Close())
		if err := vfs.AwaitWriteBack(f, 0, 1); err == nil {
			t.Errorf("%s: a closed file is written back", c.name)
		}
	}
}

// Where there is no writing back, the file is synced, and a failure is told.
func TestAwaitWriteBackSyncs(t *testing.T) {
	t.Parallel()
	mem, boom := memfs.New(), errors.New("EIO")
	f, err := mem.Create("f")
	must(t, err)
	mem.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpSync {
			return boom
		}
		return nil
	})
	must(t, vfs.StartWriteBack(f, 0, 1))
	if err := vfs.AwaitWriteBack(f, 0, 1); !errors.Is(err, boom) {
		t.Error(err)
	}
	if runtime.GOOS != "linux" {
		t.Skip("the rest needs Linux, which refuses to sync /dev/null")
	}
	null, err := vfs.OS{}.OpenReadWrite("/dev/null")
	must(t, err)
	if err := vfs.AwaitWriteBack(null, 0, 1); err == nil {
		t.Error("what cannot be synced is")
	}
	must(t, null.Close())
}
