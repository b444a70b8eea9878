package copycatbolt

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// A limit on the size of files cuts a write short, as a full disk does. It affects the whole process, so a child sets it.
func TestCreationSucceedsAfterAFailedOne(t *testing.T) {
	if !inChild(t) {
		return
	}
	var original syscall.Rlimit
	check(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &original))
	for pages := range 4 {
		missing, empty, link := tempPath(t), tempPath(t), tempPath(t)
		check(t, os.WriteFile(empty, nil, 0o600))
		check(t, os.Symlink(tempPath(t), link))
		for _, path := range []string{missing, empty, link} {
			check(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: uint64(pages * os.Getpagesize()), Max: original.Max}))
			_, err := openStore(path)
			check(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &original))
			wantError(t, err, syscall.EFBIG)

			s, err := openStore(path)
			check(t, err)
			check(t, s.close(t.Context()))
		}
		_, err := os.Readlink(link)
		check(t, err)
	}
}

func TestCreationSucceedsAfterACrashInOne(t *testing.T) {
	path := tempPath(t)
	check(t, os.WriteFile(path, nil, 0o600))
	check(t, os.Chmod(path, 0o640))
	check(t, os.WriteFile(path+restoringSuffix, readFile(t, plainFile(t))[:2*os.Getpagesize()], 0o600))
	s, err := openStore(path)
	check(t, err)
	check(t, s.close(t.Context()))
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o640 || exists(path+restoringSuffix) {
		t.Errorf("the file has lost its mode, or has a leftover beside it: %v", err)
	}
}

func TestCreationReplacesNeitherALockedNorASpecialFile(t *testing.T) {
	locked, pipe := tempPath(t), filepath.Join(t.TempDir(), "pipe")
	holder, err := os.Create(locked)
	check(t, err)
	defer func() { check(t, holder.Close()) }()
	check(t, syscall.Flock(int(holder.Fd()), syscall.LOCK_EX))
	_, err = openStore(locked)
	wantError(t, err, ErrLocked)
	if len(readFile(t, locked)) > 0 {
		t.Error("the locked file was replaced")
	}

	check(t, syscall.Mkfifo(pipe, 0o600))
	if _, err := openStore(pipe); err == nil {
		t.Error("the pipe was replaced")
	}
}

func TestReplacedFileKeepsItsOwner(t *testing.T) {
	path := plainFile(t, op{Key: "a", Value: "1"})
	if err := errors.Join(os.Chown(path, 1234, 5678), os.Chmod(path, 0o660)); err != nil {
		t.Skip("it needs root: ", err)
	}
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		check(t, mustOpen(t, c.Node(0), path, WithImport()).Compact(t.Context()))
	})
	info, err := os.Stat(path)
	check(t, err)
	if stat := info.Sys().(*syscall.Stat_t); stat.Uid != 1234 || stat.Gid != 5678 || info.Mode() != 0o660 {
		t.Errorf("the file belongs to %d:%d, with the mode %v", stat.Uid, stat.Gid, info.Mode())
	}
}

// inOwnMounts is inChild for a process with a mount namespace of its own.
func inOwnMounts(t *testing.T) bool {
	if err := exec.Command("unshare", "-Urm", "true").Run(); err != nil {
		t.Skip("no mount namespace: ", err)
	}
	return inChild(t, "unshare", "-Urm")
}

func mount(t *testing.T, source, target, kind string, flags uintptr, options string) {
	t.Helper()
	check(t, syscall.Mount(source, target, kind, flags, options))
	t.Cleanup(func() { check(t, syscall.Unmount(target, syscall.MNT_DETACH)) })
}

// "docker run -v shop.db:/data/shop.db" mounts a file by itself.
func TestOpenOfAMountedFileFailsAtOnce(t *testing.T) {
	if !inOwnMounts(t) {
		return
	}
	path := plainFile(t, op{Key: "a", Value: "1"})
	mount(t, path, path, "", syscall.MS_BIND, "")
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		wantRefused(t, c.Node(0), path, syscall.EBUSY, WithImport())
		err := tryOpen(t, c.Node(0), path, WithImport())
		if errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "mount its directory") {
			t.Errorf("Open has waited, or does not name the remedy: %v", err)
		}
	})
}

func TestOpenThatRunsOutOfTimeNamesTheCause(t *testing.T) {
	long.Medium(t)
	if !inOwnMounts(t) {
		return
	}
	small := t.TempDir()
	mount(t, "tmpfs", small, "tmpfs", 0, "size=256k")
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		mustOpen(t, c.Node(0), plainFile(t, op{Key: "a", Pad: 300 << 10}), WithImport())
		for _, opts := range [][]Option{nil, {WithImport()}} {
			_, err := Open(within(t, 5*time.Second), c.Node(0), testName, filepath.Join(small, "test.db"), applyOp, opts...)
			wantError(t, err, context.DeadlineExceeded, syscall.ENOSPC)
		}
	})
}

func TestCompactOnAFullDiskChangesNothing(t *testing.T) {
	long.Medium(t)
	if !inOwnMounts(t) {
		return
	}
	small := t.TempDir()
	mount(t, "tmpfs", small, "tmpfs", 0, "size=1m")
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		path := filepath.Join(small, "test.db")
		db := mustOpen(t, c.Node(0), path)
		mustPropose(t, db, op{Key: "a", Value: "1", Pad: 600 << 10})
		wantError(t, db.Compact(t.Context()), syscall.ENOSPC)
		if content := contentOf(t, db, copycat.Linearizable); content != "items#1{a=1}" || exists(path+restoringSuffix) {
			t.Errorf("the file has %q, or a leftover beside it", content)
		}
	})
}
