package main

import (
	"bytes"
	"os"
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
	expectCommand(t, "", 0, `{"open":false,"final_level":7,"rollback_level":7,"held":false,`, "upgrade", "-finalize", "-json", dir)
}

// restoreOldBackup restores a backup of feature level 5.
func restoreOldBackup(t *testing.T) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "data")
	expect(t, 0, "restored", "restore", "../../internal/testing/compat/testdata/1ee76937-structures.backup", dir)
	return dir
}

func startOn(t *testing.T, dir string) {
	t.Helper()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1", Profile: copycat.Local})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cc.Shutdown)
}

func TestUpgradeOfARestoredCluster(t *testing.T) {
	t.Parallel()
	dir := restoreOldBackup(t)
	startOn(t, dir)
	expectCommand(t, "", 0, "because the cluster was restored from a backup", "upgrade", dir)
	expectCommand(t, "", 0, `{"open":false,"final_level":7,`, "upgrade", "-json", dir)
}

func TestUpgradeOfAnOlderCluster(t *testing.T) {
	t.Parallel()
	dir := restoreOldBackup(t)
	file := filepath.Join(dir, "node.json")
	identity, err := os.ReadFile(file)
	if err == nil { // as if an older node had run on the directory
		err = os.WriteFile(file, bytes.Replace(identity, []byte(`"incarnation": 0`), []byte(`"incarnation": 1`), 1), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	startOn(t, dir)
	expectCommand(t, "", 0, "can go back to a release of feature level 6", "status", dir)
	expectCommand(t, "", 0, "The upgrade is held", "upgrade", "-hold", dir)
	expectCommand(t, "", 0, "The upgrade becomes final at", "upgrade", "-resume", dir)
	expectCommand(t, "", 0, "because an operator finalized the upgrade", "upgrade", "-finalize", dir)
}
