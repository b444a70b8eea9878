package vfs

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// A full disk of the real kind is ErrNoSpace and keeps its cause.
func TestOSNoSpace(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip("no /dev/full here")
	}
	f, err := OS{}.OpenReadWrite("/dev/full")
	must(t, err)
	_, err = f.WriteAt([]byte("x"), 0)
	if !errors.Is(err, ErrNoSpace) || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("%v", err)
	}
	must(t, f.Close())
}

// What is free is not counted in the size of transfers.
func TestFreeWithLargeTransfers(t *testing.T) {
	t.Parallel()
	for _, st := range []unix.Statfs_t{{Bavail: 1000, Bsize: 1 << 20, Frsize: 4096}, {Bavail: 1000, Bsize: 4096}} {
		if n := available(&st); n != 4096000 {
			t.Errorf("%d bytes of 4096000 in blocks of %d, transfers of %d", n, st.Frsize, st.Bsize)
		}
	}
}

// A file system that tells no sizes, as ramfs and some of FUSE, is not full.
func TestFreeWithoutSizes(t *testing.T) {
	t.Parallel()
	if none, full := available(&unix.Statfs_t{Bsize: 4096}), available(&unix.Statfs_t{Blocks: 1000, Bsize: 4096}); none < 1<<40 || full != 0 {
		t.Errorf("%d bytes without sizes, %d of a full one", none, full)
	}
}

// Where fallocate is not supported zeros are written, over nothing that is there.
func TestPreallocateZeros(t *testing.T) {
	t.Parallel()
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	must(t, err)
	defer f.Close()
	_, err = f.WriteString("head")
	must(t, err)
	must(t, preallocateZeros(f, 600<<10))
	must(t, preallocateZeros(f, 10))
	got, err := os.ReadFile(f.Name())
	must(t, err)
	if len(got) != 600<<10 || string(got[:5]) != "head\x00" {
		t.Fatalf("%d bytes, starting with %q", len(got), got[:5])
	}
}

// TestLockIsFreeWhileProcessesStart takes a lock again and again right after it
// was given up, while processes are started: each has all files of this one for a
// moment, until it executes.
func TestLockIsFreeWhileProcessesStart(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "LOCK")
	ctx, cancel := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	for range 4 {
		starting.Go(func() {
			for ctx.Err() == nil {
				if err := exec.CommandContext(ctx, "true").Run(); err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := range 2000 {
		l, err := OS{}.Lock(name)
		if err != nil {
			t.Errorf("time %d: %v", i, err)
			break
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
	cancel()
	starting.Wait()
}
