//go:build system

package procrig

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseUpgradeWithSkippedSnapshots upgrades three data centers from the last release that takes every snapshot,
// and rolls them back while two of them have skipped some. One node subscribes at a time, and so is the producer.
func TestReleaseUpgradeWithSkippedSnapshots(t *testing.T) {
	long.Only(t)
	forEachOf(t, []string{"0.6"}, upgradeWithSkippedSnapshots)
}

func upgradeWithSkippedSnapshots(t *testing.T, old string) {
	// A burst of 1.25 MiB is worth a snapshot of this state, and only the fifth in a row is worth a shared one.
	// A snapshot may be requested from 1 MiB on, so only the last change of a burst may pass that.
	const state, change, burst = 2 << 20, 320 << 10, 4
	r := New(t, Options{
		DataCenters: []string{"dc1", "dc2", "dc3", "dc3"}, SnapshotEntries: 100_000, Padding: state, Size: change, Seed: newSeed(),
	})
	voters, neighbor := r.Nodes[:3], r.Nodes[3]
	first, second, third := voters[0], voters[1], voters[2]
	for _, n := range voters {
		n.Binary = old
		n.Start()
	}
	r.AwaitAlive(len(voters))
	s := r.Allocate(first, len(voters))
	r.AwaitVoters(s, len(voters))
	before := members(r, s)

	replicaOn := func(n *Node) StructureState {
		st, err := n.Status()
		if err != nil {
			t.Fatal(err)
		}
		x, _ := st.Structure(s.ID)
		return x
	}
	var written uint64
	awaitNewest := func(holders ...*Node) {
		for _, n := range holders {
			r.Wait(2*time.Minute, "the newest snapshot", func() (bool, string) {
				x := replicaOn(n)
				return x.Snapshot == written, fmt.Sprintf("node %d: %+v", n.Number, x)
			})
		}
	}
	produce := func(producer *Node, holders ...*Node) {
		sub := producer.Subscribe(s)
		if err := sub.Propose(burst); err != nil {
			t.Fatal(err)
		}
		written += burst
		awaitNewest(append(holders, producer)...)
		sub.Unsubscribe()
	}
	checkHolds := func(n *Node, commits uint64) {
		if x := replicaOn(n); x.Snapshot != commits {
			t.Errorf("node %d holds a snapshot of %d commits, want %d", n.Number, x.Snapshot, commits)
		}
	}
	restart := func(n *Node, stop func(*Node), binary string) {
		healed := r.Fault("node %d changes its version", n.Number)
		stop(n)
		n.Binary = binary
		n.Start()
		n.WaitHealthy(2 * time.Minute)
		healed()
	}

	produce(first, second, third)
	restart(first, (*Node).Terminate, "")
	restart(second, (*Node).Terminate, "")
	produce(first, third) // the release ignores that a snapshot is optional
	neighbor.Start()
	produce(neighbor, third) // its delegate runs the release
	restart(third, (*Node).Kill, "")
	produce(first)
	checkHolds(second, burst)
	checkHolds(third, 3*burst)

	restart(second, (*Node).Kill, old)
	awaitNewest(second)
	restart(first, (*Node).Terminate, old)
	produce(second, first, third) // the release announces no snapshot as optional
	restart(third, (*Node).Terminate, old)

	after := members(r, s)
	maps.DeleteFunc(after, func(_ uint64, votes bool) bool { return !votes })
	if !maps.Equal(after, before) {
		t.Errorf("the upgrade replaced voters: %v, then %v", before, after)
	}
	for _, n := range r.Nodes {
		n.Subscribe(s)
	}
	finish(t, r)
}
