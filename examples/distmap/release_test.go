package main

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/released"
)

// buildRelease builds a release's distmap from the git history.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	if err := exec.Command("git", "cat-file", "-e", commit).Run(); err != nil && os.Getenv("COPYCAT_REQUIRE_RELEASE") == "" {
		t.Skipf("the git history lacks the release: %v", err)
	}
	dir := t.TempDir()
	archive, binary := filepath.Join(dir, "release.tar"), filepath.Join(dir, "distmap")
	for _, args := range [][]string{
		{"git", "-C", "../..", "archive", "-o", archive, commit},
		{"tar", "-C", dir, "-xf", archive},
		{"go", "-C", dir, "build", "-trimpath", "-buildvcs=false", "-o", binary, "./examples/distmap"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	return binary
}

// TestBesideTheLastRelease runs this build beside that release, and then each on the other's directory.
func TestBesideTheLastRelease(t *testing.T) {
	long.Only(t)
	t.Parallel()
	clusterKey := strings.Repeat("5a", 32)
	older := &process{name: "a", dir: t.TempDir(), key: clusterKey, build: buildRelease(t, released.Last().Commit)}
	newer := &process{name: "b", dir: t.TempDir(), key: clusterKey}
	both, acked := []*process{older, newer}, make(map[string]string)
	for _, p := range both {
		t.Cleanup(func() { p.kill(t) })
	}
	for round := range 2 {
		both[0].start(t)
		both[1].peers = both[0].gossip
		both[1].start(t)
		for n := range 220 { // enough for a snapshot
			key := fmt.Sprint(round, ".", n)
			acked[key] = "value " + key
			rig.Must(call(http.MethodPut, both[n%2].url+"/keys/"+key, acked[key]))(t)
			rig.Equal(t, string(rig.Must(call(http.MethodGet, newer.url+"/keys/"+key+"?consistent=true", ""))(t)), acked[key])
		}
		same(t, both, acked)
		both[1].terminate(t)
		both[0].terminate(t)
		older.build, newer.build = newer.build, older.build
		older, newer = newer, older
	}
}
