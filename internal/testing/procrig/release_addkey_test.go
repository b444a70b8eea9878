//go:build system

package procrig

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseWithoutAKeyGetsOne follows the upgrade of a cluster of 0.13 that has no key, under writes. The first
// node is refused, and runs as 0.13 again. Three rolling restarts then add the key.
func TestReleaseWithoutAKeyGetsOne(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Run("no credentials", func(t *testing.T) { addKey(t, old, false, "accept", "prefer", "strict") })
	t.Run("only certificates", func(t *testing.T) { addKey(t, old, true, "accept-key", "prefer-key", "strict") })
}

func addKey(t *testing.T, old string, certificates bool, modes ...string) {
	var keyFile string
	r, s, subs := begin(t, Options{SnapshotEntries: 100}, func(r *Rig) {
		secure(t, r, t.TempDir())
		for _, n := range r.Nodes {
			keyFile = n.Credentials.ClusterKey
			n.Binary, n.Credentials.ClusterKey = old, ""
			if !certificates {
				n.Credentials.TLSDir = ""
			}
		}
	})
	before := members(r, s)
	restart := func(n *Node, whileStopped func()) {
		rest := of(subs, r.Others(n)...)
		n.WaitHealthy(2 * time.Minute)
		n.Terminate()
		whileStopped()
		r.More(20, rest...)
		subs = append(rest, back(r, n, s))
		r.AwaitAlive(3)
		r.More(20, subs...)
	}
	restart(r.Nodes[0], func() { expectRefusal(t, r.Nodes[0], modes[0]) })
	for _, mode := range modes {
		for _, n := range r.Nodes {
			restart(n, func() { n.Binary, n.Credentials.ClusterKey, n.SecurityMode = "", keyFile, mode })
		}
	}
	if after := members(r, s); !maps.Equal(after, before) {
		t.Errorf("the upgrade replaced voters: %v, then %v", before, after)
	}
	finish(t, r)
}

// expectRefusal starts this build without a key, as if other machines reached the node. Nothing dials that address.
func expectRefusal(t *testing.T, n *Node, advisedMode string) {
	defer func(binary, ip string) { n.Binary, n.front.ip = binary, ip }(n.Binary, n.front.ip)
	n.Binary, n.front.ip = "", "192.0.2.1"
	if err := n.TryStart(); err == nil || !strings.Contains(err.Error(), "copycat keygen") || !strings.Contains(err.Error(), `"`+advisedMode+`"`) {
		t.Fatalf("got %v, want the advice to create a key and use %s", err, advisedMode)
	}
}
