package copycatbolt

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// A limit on the size of files cuts a write short, as a full disk does. It affects the whole process, so a child sets it.
func TestCreationSucceedsAfterAFailedOne(t *testing.T) {
	const variable = "COPYCAT_TEST_BOLT_FULL_DISK"
	if os.Getenv(variable) == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), variable+"=1")
		if output, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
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
	defer abandon(holder)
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
