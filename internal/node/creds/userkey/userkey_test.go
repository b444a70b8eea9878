//go:build unix

package userkey

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat/internal/fault"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newHome gives the test an empty home directory, and returns the path that the key file gets there.
func newHome(t *testing.T) string {
	t.Helper()
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	path, err := locate()
	must(t, err)
	return path
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

func get(t *testing.T) *Key {
	t.Helper()
	key, err := Get()
	must(t, err)
	return key
}

var otherKey = bytes.Repeat([]byte{0xab}, 32)

func TestFirstNodeCreatesAPrivateFile(t *testing.T) {
	path := newHome(t)
	if stored, err := Stored(); stored != nil || err != nil || exists(filepath.Dir(path)) {
		t.Fatalf("before the first node: %v, %v", stored, err)
	}
	key := get(t)
	stored, err := Stored()
	must(t, err)
	info, err := os.Stat(path)
	must(t, err)
	if key.Unshared != nil || !bytes.Equal(key.Bytes, stored.Bytes) || info.Mode() != 0o600 {
		t.Errorf("unshared: %v, mode %v, or the stored key differs", key.Unshared, info.Mode())
	}
	if !strings.Contains(key.Advice(), path) {
		t.Errorf("the advice does not name the file: %s", key.Advice())
	}
}

func TestLaterCreatorsKeepTheFirstKey(t *testing.T) {
	path := newHome(t)
	write(t, path, hex.EncodeToString(otherKey)) // another process was faster
	var creators sync.WaitGroup
	for range 8 {
		creators.Go(func() {
			if err := create(path); err != nil {
				t.Error(err)
			}
		})
	}
	creators.Wait()
	files, err := os.ReadDir(filepath.Dir(path))
	must(t, err)
	if !bytes.Equal(get(t).Bytes, otherKey) || len(files) != 1 {
		t.Errorf("the key has changed, or files remain: %v", files)
	}
}

func TestFileAsAnEditorSavesIt(t *testing.T) {
	write(t, newHome(t), "\ufeff# for my nodes\r\n"+hex.EncodeToString(otherKey)+" \r\n")
	if got := get(t).Bytes; !bytes.Equal(got, otherKey) {
		t.Errorf("got %x", got)
	}
}

func TestWithoutAFileTheProcessHasOneKey(t *testing.T) {
	notADirectory := filepath.Join(t.TempDir(), "file") // not even root can write below it
	write(t, notADirectory, "")
	for _, home := range []string{"", notADirectory} {
		newHome(t)
		t.Setenv("HOME", home)
		key := get(t)
		if key.Unshared == nil || len(key.Bytes) != 32 || !bytes.Equal(key.Bytes, get(t).Bytes) {
			t.Fatalf("HOME=%q: unshared: %v, or the key differs", home, key.Unshared)
		}
		if !strings.Contains(key.Advice(), key.Unshared.Error()) {
			t.Errorf("the advice lacks the cause: %s", key.Advice())
		}
	}
}

func TestUnusableFileIsNamed(t *testing.T) {
	replace := func(with func(path string) error) func(string) error {
		return func(path string) error { return errors.Join(os.Remove(path), with(path)) }
	}
	cases := map[string]func(path string) error{
		"empty":         func(path string) error { return os.Truncate(path, 0) },
		"cut off":       func(path string) error { return os.Truncate(path, 21) },
		"other content": func(path string) error { return os.WriteFile(path, []byte("not: a key!"), 0o600) },
		"a pipe":        replace(func(path string) error { return syscall.Mkfifo(path, 0o600) }),
		"a broken link": replace(func(path string) error { return os.Symlink("nowhere", path) }),
	}
	if os.Geteuid() == 0 {
		cases["of another user"] = func(path string) error { return os.Chown(path, 65534, 65534) }
	} else {
		cases["unreadable"] = func(path string) error { return os.Chmod(path, 0) }
	}
	for name, spoil := range cases {
		path := newHome(t)
		get(t)
		must(t, spoil(path))
		if _, err := Get(); !errors.Is(err, fault.ErrConfig) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Kubernetes' fsGroup adds the group's access to each file of a volume.
func TestOwnKeyFileIsMadePrivate(t *testing.T) {
	path := newHome(t)
	first := get(t)
	for _, mode := range []os.FileMode{0o660, 0o640, 0o604} {
		must(t, os.Chmod(path, mode))
		key := get(t)
		info, err := os.Stat(path)
		must(t, err)
		if key.Unshared != nil || !bytes.Equal(key.Bytes, first.Bytes) || info.Mode() != 0o600 {
			t.Errorf("from mode %v: unshared: %v, mode %v, or the key differs", mode, key.Unshared, info.Mode())
		}
	}
}

func TestFileThatIsNoKeyKeepsItsMode(t *testing.T) {
	path := newHome(t)
	write(t, path, "not: a key!")
	must(t, os.Chmod(path, 0o644))
	_, refused := Get()
	info, err := os.Stat(path)
	must(t, err)
	if refused == nil || info.Mode() != 0o644 {
		t.Errorf("mode %v, error %v", info.Mode(), refused)
	}
}

func TestHoldWritesNothingAndKeepsOneKey(t *testing.T) {
	path := newHome(t)
	release := Hold()
	first := get(t)
	if exists(filepath.Dir(path)) {
		t.Error("the user's directory was written to")
	}
	write(t, path, hex.EncodeToString(otherKey)) // by another process
	Hold()()
	if !bytes.Equal(get(t).Bytes, first.Bytes) {
		t.Error("the key has changed under running nodes")
	}
	release()
	defer Hold()()
	if !bytes.Equal(get(t).Bytes, otherKey) {
		t.Error("the stored key is not used")
	}
}

func TestRootCreatesNothingInAnotherUsersHome(t *testing.T) {
	newHome(t)
	if err := os.Chown(os.Getenv("HOME"), 65534, 65534); err != nil || os.Geteuid() != 0 {
		t.Skipf("needs root: %v", err)
	}
	key := get(t)
	if files, _ := os.ReadDir(os.Getenv("HOME")); key.Unshared == nil || len(files) > 0 {
		t.Errorf("unshared: %v, files: %v", key.Unshared, files)
	}
}
