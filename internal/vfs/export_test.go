package vfs

import "testing"

// For the tests in package vfs_test, which can import memfs.
const OverlayPage = overlayPage

var Must, WriteFile, WantFile = must, writeFile, wantFile

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, fsys FS, name, data string) {
	t.Helper()
	f, err := fsys.Create(name)
	must(t, err)
	n, err := f.WriteAt([]byte(data), 0)
	if n != len(data) {
		t.Fatalf("wrote %d of %d bytes", n, len(data))
	}
	must(t, err)
	must(t, f.Close())
}

func wantFile(t *testing.T, fsys FS, name, want string) {
	t.Helper()
	got, err := ReadFile(fsys, name, 1<<20)
	must(t, err)
	if string(got) != want {
		t.Fatalf("%s holds %q, want %q", name, got, want)
	}
}
