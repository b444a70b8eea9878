//go:build system

package procrig

import (
	"maps"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseWithoutAKeyGetsOne upgrades a cluster of the last release that has no key, under writes. Three rolling
// restarts add the key.
func TestReleaseWithoutAKeyGetsOne(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Run("no credentials", func(t *testing.T) { addKey(t, old, false, "accept", "prefer", "strict") })
	t.Run("only certificates", func(t *testing.T) { addKey(t, old, true, "accept-key", "prefer-key", "strict") })
}

func addKey(t *testing.T, old string, certificates bool, modes ...string) {
	var keyFile string
	r, s, subs := begin(t, Options{SharedKey: true, Insecure: true, SnapshotEntries: 100}, func(r *Rig) {
		if certificates {
			certify(t, r, t.TempDir())
		}
		for _, n := range r.Nodes {
			keyFile = n.Credentials.ClusterKey
			n.Binary, n.Credentials.ClusterKey = old, ""
		}
	})
	before := members(r, s)
	restart := func(n *Node, mode string) {
		rest := of(subs, r.Others(n)...)
		n.WaitHealthy(2 * time.Minute)
		n.Terminate()
		n.Binary, n.Credentials.ClusterKey, n.SecurityMode = "", keyFile, mode
		r.More(20, rest...)
		subs = append(rest, back(r, n, s))
		r.AwaitAlive(3)
		r.More(20, subs...)
	}
	for _, mode := range modes {
		for _, n := range r.Nodes {
			restart(n, mode)
		}
	}
	if after := members(r, s); !maps.Equal(after, before) {
		t.Errorf("the upgrade replaced voters: %v, then %v", before, after)
	}
	finish(t, r)
}
