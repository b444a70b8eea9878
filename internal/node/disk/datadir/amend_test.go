package datadir

import (
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
)

func TestAmendmentOutlastsAFullDisk(t *testing.T) {
	t.Parallel()
	fsys := memfs.New()
	dir, err := Open(fsys, "/data", time.Now(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	fsys.SetCapacity(fsys.Used())
	if err := dir.Save(); err != nil {
		t.Errorf("with nothing to save: %v", err)
	}
	dir.Amend(func(i *Identity) { i.Removed = []string{"lost node"} })
	if err := dir.Save(); !errors.Is(err, vfs.ErrNoSpace) || len(dir.Identity().Removed) != 1 {
		t.Fatalf("on a full disk: got %v, and the removals %q", err, dir.Identity().Removed)
	}
	fsys.SetCapacity(0)
	if err := dir.Save(); err != nil {
		t.Fatal(err)
	}
	if stored, err := vfs.ReadFile(fsys, "/data/"+IdentityFile, 1<<20); !strings.Contains(string(stored), "lost node") {
		t.Errorf("the file has %s (%v)", stored, err)
	}
	fsys.SetCapacity(fsys.Used())
	if err := dir.Save(); err != nil {
		t.Errorf("saving again: %v", err)
	}
}
