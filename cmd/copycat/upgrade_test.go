package main

import (
	"path/filepath"
	"testing"

	"github.com/copycat-replication/copycat"
)

func TestUpgradeOfANewCluster(t *testing.T) {
	t.Parallel()
	dir := serveCluster(t).program(t, "app").Status().DataDir
	expectCommand(t, "", 0, "because the cluster was founded at that level", "upgrade", dir)
	expectCommand(t, "", 2, "only one of", "upgrade", "-hold", "-finalize", dir)
	expectCommand(t, "", 0, "The hold will keep the next one open", "upgrade", "-hold", dir)
	expectCommand(t, "", 0, `{"open":false,"final_level":6,"rollback_level":6,"held":false,`, "upgrade", "-finalize", "-json", dir)
}

// A restored cluster is final only as far as its structures are, so the last release can still run it.
func TestUpgradeOfARestoredCluster(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	expect(t, 0, "restored", "restore", "../../internal/testing/compat/testdata/1ee76937-structures.backup", dir)
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1", Profile: copycat.Local})
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Shutdown()
	expectCommand(t, "", 0, "can go back to a release of feature level 6", "status", dir)
	expectCommand(t, "", 0, "The upgrade is held", "upgrade", "-hold", dir)
	expectCommand(t, "", 0, "The upgrade becomes final at", "upgrade", "-resume", dir)
	expectCommand(t, "", 0, "because an operator finalized the upgrade", "upgrade", "-finalize", dir)
}
