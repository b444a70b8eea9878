//go:build system

package procrig

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseOpensReusedSegments rolls a node back whose log has been busy enough to reuse the files of its
// segments, and upgrades it again.
func TestReleaseOpensReusedSegments(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	r, s, subs := begin(t, Options{SharedKey: true, SnapshotEntries: 300, Size: 64 << 10, Direct: true})
	before := members(r, s)
	n := r.Others(r.Leader(s))[0]
	seen := map[string]bool{}
	r.Wait(5*time.Minute, "the log has gone through several segments", func() (bool, string) {
		names, err := filepath.Glob(filepath.Join(n.Dir, "wal", "*.seg"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			seen[name] = true
		}
		return len(seen) >= 7, "too few segments"
	})
	for _, binary := range []string{old, ""} {
		rest := of(subs, r.Others(n)...)
		n.Kill()
		n.Binary = binary
		subs = append(rest, back(r, n, s))
	}
	for replica := range before {
		if !members(r, s)[replica] {
			t.Errorf("replica %d was replaced", replica)
		}
	}
	finish(t, r)
}
