//go:build system

package procrig

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseUpgradeWithManyGroups upgrades a release under sparse writes to so many groups that this
// build's leaders offer to quiesce early, and campaign early after a restart.
func TestReleaseUpgradeWithManyGroups(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	const groups = 80
	r := New(t, Options{SharedKey: true, Seed: newSeed()})
	for _, n := range r.Nodes {
		n.Binary = old
	}
	r.StartAll()
	for range groups {
		r.Structure()
	}
	subscribe := func(n *Node) {
		for _, s := range r.structures {
			n.Subscribe(s)
		}
	}
	// The nodes take turns to write to every group. The pause is the load's pace, and leaves time to quiesce.
	write := func() {
		for _, n := range r.running() {
			for _, sub := range n.subs {
				if err := sub.Propose(1); err != nil {
					t.Fatal(err)
				}
			}
			r.converge()
			time.Sleep(time.Second)
		}
	}
	restart := func(n *Node, stop func(*Node), binary string) {
		n.WaitHealthy(2 * time.Minute)
		healed := r.Fault("node %d changes its version", n.Number)
		stop(n)
		n.Binary = binary
		write()
		n.Start()
		subscribe(n)
		n.WaitHealthy(2 * time.Minute)
		healed()
		write()
	}
	for _, n := range r.Nodes {
		subscribe(n)
	}
	write()
	restart(r.Nodes[1], (*Node).Terminate, "")
	restart(r.Nodes[2], (*Node).Kill, "")
	restart(r.Nodes[2], (*Node).Kill, old)
	restart(r.Nodes[2], (*Node).Terminate, "")
	restart(r.Nodes[0], (*Node).Terminate, "")
	finish(t, r)
}
