//go:build system

package procrig

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/overlay"
)

// The rig's profile takes a node for dead after a second, which a busy machine exceeds with so many processes.
var (
	lanProfile       = []overlay.Edit{{File: "internal/testing/procrig/child.go", Old: "Profile: copycat.Local,", New: "Profile: copycat.LAN,"}}
	thisBuildOnLAN   = &variant{edits: lanProfile}
	lastReleaseOnLAN = &variant{commit: lastRelease.commit, pkg: lastRelease.pkg, edits: lanProfile}
)

// TestReleaseFleetRolls takes three storage nodes and four pods from the last release to this build and back, under
// writes. Storage nodes restart. Pods leave two at a time, and new ones take their places. No node may report another
// as down, unless that one was stopped.
func TestReleaseFleetRolls(t *testing.T) {
	long.Only(t)
	old, current := releaseBinary(t, lastReleaseOnLAN), thisBuildOnLAN.must(t)
	t.Run("one port", func(t *testing.T) { rollFleet(t, old, current, true) })
	t.Run("two ports", func(t *testing.T) { rollFleet(t, old, current, false) })
}

func rollFleet(t *testing.T, old, current string, singlePort bool) {
	const storageNodes, podNodes = 3, 4
	sites := slices.Repeat([]string{"dc1", "dc2", "dc3"}, 3)[:storageNodes+podNodes]
	r := New(t, Options{SharedKey: true, DataCenters: sites, SnapshotEntries: 500, Seed: newSeed()})
	for i, n := range r.Nodes {
		n.Binary, n.SinglePort, n.NonVoting = old, singlePort, i >= storageNodes
	}
	r.StartAll()
	f := &rollingFleet{Rig: r, structure: r.Structure()}
	for _, n := range r.Nodes {
		f.subscribe(n)
	}
	r.AwaitVoters(f.structure, storageNodes)
	f.settle()

	// The storage nodes go first both times, so that leaders and pods of either build meet.
	for _, binary := range []string{current, old} {
		for _, n := range r.Nodes[:storageNodes] {
			f.restart(n, binary)
		}
		for pods := range slices.Chunk(r.Nodes[storageNodes:], 2) {
			f.replace(pods, binary)
		}
	}
	finish(t, r)
}

type rollingFleet struct {
	*Rig
	structure *Structure
	left      []string // node IDs
	checkedAt time.Time
}

func (f *rollingFleet) subscribe(n *Node) { n.Subscribe(f.structure).Load(20 * pace) }

func (f *rollingFleet) restart(n *Node, binary string) {
	n.WaitHealthy(2 * time.Minute)
	n.Terminate()
	n.Binary = binary
	n.Start()
	f.subscribe(n)
	f.settle(n.ID)
}

func (f *rollingFleet) replace(pods []*Node, binary string) {
	var leaves sync.WaitGroup
	for _, n := range pods {
		f.left = append(f.left, n.ID)
		leaves.Go(func() {
			if err := n.Leave(time.Minute); err != nil {
				f.t.Errorf("Leave of node %d: %v", n.Number, err)
			}
		})
	}
	leaves.Wait()
	for _, n := range pods {
		n.Wipe()
		n.Binary = binary
		n.Start()
		f.subscribe(n)
	}
	f.settle()
}

// settle waits until all nodes see each other and write, and then checks whom they have reported as down.
func (f *rollingFleet) settle(restarted ...string) {
	f.AwaitAlive(len(f.Nodes))
	f.More(20, f.subscriptions()...)
	cluster, err := nodestatus.GetCluster.Call(f.t.Context(), f.Nodes[0].Dir, struct{}{})
	if err != nil || len(cluster.Events) == 0 {
		f.t.Fatalf("the recent events of all nodes are missing: %v", err)
	}
	for _, e := range cluster.Events {
		wasStopped := slices.Contains(f.left, e.Node) || slices.Contains(restarted, e.Node)
		if e.Kind == copycat.EventNodeDown.String() && e.At.After(f.checkedAt) && !wasStopped {
			f.t.Errorf("a running node was reported as down: %+v", e)
		}
	}
	f.checkedAt = time.Now()
}
