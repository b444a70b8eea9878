package archive_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
)

func TestDirConforms(t *testing.T) {
	t.Parallel()
	memstore.Conformance(t, func(t *testing.T) memstore.Subject { return archive.Dir(filepath.Join(t.TempDir(), "new", "archive")) })
	memstore.ByteOrder(t, archive.Dir(t.TempDir()))
}

func TestMemoryStoreConforms(t *testing.T) {
	t.Parallel()
	memstore.Conformance(t, func(*testing.T) memstore.Subject { return &memstore.Store{PageSize: 2} })
	memstore.ByteOrder(t, &memstore.Store{PageSize: 2})
}

func TestDirRefusesBadNamesAndObjects(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	store := archive.Dir(root)
	for _, name := range []string{"", ".", "../x", "/x", "a//b", ".staging/x"} {
		if err := store.Create(t.Context(), name, nil); !errors.Is(err, fs.ErrInvalid) {
			t.Errorf("create %q: %v", name, err)
		}
	}
	if err := errors.Join(store.Create(t.Context(), "large", nil), os.Truncate(filepath.Join(root, "large"), archive.MaxObjectSize+1)); err != nil {
		t.Fatal(err)
	}
	if _, err := store.Read(t.Context(), "large"); !errors.Is(err, archive.ErrObjectTooLarge) {
		t.Errorf("read an object beyond the limit: %v", err)
	}
	if _, err := archive.Dir(filepath.Join(root, "large")).List(t.Context(), "", ""); err == nil {
		t.Error("a file is listed as an empty archive")
	}
}

func TestDirLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	root, old := t.TempDir(), time.Now().Add(-2*time.Hour)
	store, crashed := archive.Dir(root), filepath.Join(root, ".staging", "crashed")
	err := errors.Join(
		store.Create(t.Context(), "a/b/1", nil),
		os.WriteFile(crashed, []byte("half"), 0o600), os.Chtimes(crashed, old, old),
		store.Create(t.Context(), "a/b/2", nil),
		store.Delete(t.Context(), "a/b/1"), store.Delete(t.Context(), "a/b/2"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{crashed, filepath.Join(root, "a")} {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is left: %v", path, err)
		}
	}
}
