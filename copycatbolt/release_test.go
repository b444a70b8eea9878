package copycatbolt

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// testdata/release-0.15.go has written the data.
func TestFilesSnapshotAndLogOfRelease015OpenWhole(t *testing.T) {
	long.Medium(t)
	dir := t.TempDir()
	archive, err := zip.OpenReader("testdata/release-0.15.zip")
	check(t, err)
	check(t, os.CopyFS(dir, archive))
	check(t, archive.Close())
	cc := startInTest(t, childSpec{Dir: filepath.Join(dir, "node")})
	var dbs []*testDB
	for _, name := range []string{"current.db", "behind.db", "new.db"} {
		before, _ := os.Stat(filepath.Join(dir, name)) // nil for the new one
		dbs = append(dbs, mustOpen(t, cc, filepath.Join(dir, name), WithImport()))
		if after, err := os.Stat(filepath.Join(dir, name)); err != nil || before != nil && !os.SameFile(before, after) {
			t.Errorf("%s was replaced: %v", name, err)
		}
	}
	propose(t, dbs[0], "a", "4")
	wantContent(t, "imported#0{nested#7{empty= k=v}} items#4{a=1234}", dbs...)
	for _, db := range dbs {
		check(t, db.Verify(t.Context()))
		const pinned = 0xea3b6e812f247dae // releases compare their digests
		if stored, err := db.replica.store.meta(); err != nil || *stored.Digest != pinned {
			t.Errorf("the digest is %#x: %v", *stored.Digest, err)
		}
	}
}
