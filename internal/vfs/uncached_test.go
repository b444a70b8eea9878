package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"testing"
)

// An uncached read gives what any read does: of bytes that are not on the disk yet, at any offset,
// across the end, and when the file has lost its name.
func TestUncached(t *testing.T) {
	t.Parallel()
	const size = 5<<20 + 123
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // never fails
	name := filepath.Join(t.TempDir(), "f")
	f, err := OS{}.Create(name)
	must(t, err)
	_, err = f.WriteAt(content, 0)
	must(t, err)
	must(t, OS{}.Remove(name))
	for _, n := range []int64{0, 100, 256 << 10, 256<<10 + 1, directMost} {
		for _, off := range []int64{0, 1, DirectBlock - 1, DirectBlock, size - n, size - n + 1, size} {
			got, want := make([]byte, n), make([]byte, n)
			read, err := Uncached(f).ReadAt(got, off)
			wantRead, wantErr := f.ReadAt(want, off)
			if read != wantRead || !errors.Is(err, wantErr) || !bytes.Equal(got, want) {
				t.Errorf("%d bytes at %d: %d, %v; want %d, %v, and the same bytes", n, off, read, err, wantRead, wantErr)
			}
		}
	}
	must(t, f.Close())
	if _, err := Uncached(f).ReadAt(content[:256<<10], 0); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("closed: %v", err)
	}
}
