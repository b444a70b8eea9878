//go:build system

package procrig

import (
	"maps"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseBesideSinglePorts switches two of three nodes to a single port under writes, and rolls one of them back.
func TestReleaseBesideSinglePorts(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	r, s, subs := begin(t, Options{SharedKey: true, SnapshotEntries: 100}, func(r *Rig) {
		for _, n := range r.Nodes {
			n.Binary = old
		}
	})
	before := members(r, s)
	restart := func(n *Node, binary string) {
		rest := of(subs, r.Others(n)...)
		n.WaitHealthy(2 * time.Minute)
		n.Terminate()
		n.Binary, n.SinglePort = binary, binary != old
		r.More(20, rest...)
		subs = append(rest, back(r, n, s))
		r.AwaitAlive(3)
		r.More(20, subs...)
	}
	release, first, second := r.Nodes[0], r.Nodes[1], r.Nodes[2]
	restart(first, "")
	restart(second, "")
	createAndDelete(r, release, first, s)
	createAndDelete(r, second, release, s)
	restart(first, old)
	if after := members(r, s); !maps.Equal(after, before) {
		t.Errorf("the switch replaced voters: %v, then %v", before, after)
	}
	finish(t, r)
}
