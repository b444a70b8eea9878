package vfs

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// The zeros that follow a later small write must not land on the parts.
func TestManyPartsAreWrittenAsOne(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "f")
	f, err := OS{}.Create(name)
	must(t, err)
	must(t, f.Preallocate(1<<20))
	var parts [][]byte
	for i := range 2*maxParts + 1 {
		parts = append(parts, bytes.Repeat([]byte{byte(i) | 1}, 1+i%50))
	}
	want := slices.Concat(parts...)
	if n, err := f.(PartsWriter).WritePartsAt(parts, 1); n != len(want) || err != nil {
		t.Fatalf("%d of %d bytes: %v", n, len(want), err)
	}
	_, err = f.WriteAt([]byte{1}, 0)
	must(t, err)
	must(t, f.Close())
	got, err := os.ReadFile(name)
	must(t, err)
	if !bytes.HasPrefix(got[1:], want) || !bytes.Equal(slices.Concat(parts...), want) {
		t.Error("the file or the parts have other bytes")
	}
}
