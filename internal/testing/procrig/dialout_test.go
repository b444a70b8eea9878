//go:build system

package procrig

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestPodThatDialsOutSurvivesStorageNodes kills the leader, and then the pod, under writes. The history shows that each
// write is applied once.
func TestPodThatDialsOutSurvivesStorageNodes(t *testing.T) {
	long.Only(t)
	r, s, subs := begin(t, Options{SharedKey: true, Direct: true, DataCenters: []string{"dc1", "dc2", "dc3", "shop"}}, func(r *Rig) {
		r.Nodes[3].NonVoting, r.Nodes[3].DialsOut = true, true
	})
	pod := r.Nodes[3]
	awaitLog(pod, "it only dials out")
	for _, pick := range []func() *Node{func() *Node { return r.Leader(s) }, func() *Node { return pod }, func() *Node { return r.Leader(s) }} {
		victim := pick()
		victim.Kill()
		rest := of(subs, r.Others(victim)...)
		killed := time.Now()
		r.More(100, rest...)
		t.Logf("100 further commits have reached all other nodes after %v", time.Since(killed))
		subs = append(rest, back(r, victim, s))
	}
	finish(t, r)
}
