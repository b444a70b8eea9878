package admin

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/released"
)

var releaseCommit = released.Commit("0.1")

// releasedDistmap builds the first release's example from the git history.
func releasedDistmap(t *testing.T) string {
	t.Helper()
	if err := exec.Command("git", "cat-file", "-e", releaseCommit).Run(); err != nil && os.Getenv("COPYCAT_REQUIRE_RELEASE") == "" {
		t.Skipf("the git history lacks the release: %v", err)
	}
	dir := t.TempDir()
	archive, binary := filepath.Join(dir, "release.tar"), filepath.Join(dir, "distmap")
	for _, args := range [][]string{
		{"git", "-C", "..", "archive", "-o", archive, releaseCommit},
		{"tar", "-C", dir, "-xf", archive},
		{"go", "-C", dir, "build", "-o", binary, "./examples/distmap"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	return binary
}

func TestReleaseShowsAsOlderVersion(t *testing.T) {
	long.Only(t)
	binary := releasedDistmap(t)
	nodes := copycattest.StartCluster(t, 2, func(c *copycat.Config) { c.Profile = copycat.LAN }).Nodes
	cc := nodes[0]
	old := exec.CommandContext(t.Context(), binary, "-node", "old", "-dc", "old", "-dir", t.TempDir(), "-http", "127.0.0.1:0", "-peers", cc.Status().GossipAddress)
	old.Stderr = t.Output()
	must(t, old.Start())
	t.Cleanup(func() { _ = old.Wait() }) // it was killed

	await(t, cc, "", func(c clusterstatus.Cluster) bool {
		return len(c.Nodes) == 3 && c.Nodes[2].State == clusterstatus.OlderVersion
	})
	createPinned(t, cc, "only there", "old")
	await(t, cc, "q=only+there", func(c clusterstatus.Cluster) bool {
		return c.Health == clusterstatus.Healthy && c.Matched == 1 && c.Structures[0].Inferred && c.Structures[0].Leader == c.Nodes[2].ID
	})
	must(t, copycat.RecordName(cc, "only there"))
	if !eventually(func() bool {
		all, err := nodes[1].DataStructures(t.Context())
		return err == nil && slices.ContainsFunc(all, func(d copycat.DataStructure) bool { return d.Name == "only there" })
	}) {
		t.Error("the catalog has not recorded the name")
	}
	createPinned(t, cc, "after the name", "old") // the old node still serves the catalog's creations
	must(t, old.Process.Kill())
	await(t, cc, "", func(c clusterstatus.Cluster) bool {
		return c.Nodes[2].State == clusterstatus.Unreachable && c.Totals.Unavailable == 2
	})
}
