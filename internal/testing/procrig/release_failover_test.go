//go:build system

package procrig

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseFailover kills the leader three times under writes, across a WAN. The two other voters have different
// builds in two of the elections, so that only one of them says where its log ends, and keeps spare connections.
func TestReleaseFailover(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	r, s, subs := begin(t, Options{SharedKey: true, DataCenters: []string{"dc1", "dc2", "dc3"}}, func(r *Rig) { r.Nodes[1].Binary = old })
	for i, leader := range r.Nodes {
		lead(r, s, leader, r.Nodes[(i+1)%len(r.Nodes)])
		separateSites(r, 15*time.Millisecond)
		rest := of(subs, r.Others(leader)...)
		r.More(20, subs...)
		leader.Kill()
		r.More(20, rest...)
		subs = append(rest, back(r, leader, s))
		leader.WaitHealthy(2 * time.Minute)
	}
	finish(t, r)
}
