//go:build system

package procrig

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseBesideALostNode loses one of three nodes permanently in the middle of an upgrade, and then
// restarts the others. The upgraded node must still create, write, delete and back up structures.
func TestReleaseBesideALostNode(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	for _, c := range []struct {
		name string
		// upgradedBefore are the nodes that run this build before the last node is lost.
		upgradedBefore []int
	}{
		{"lost before the upgrade", nil},
		{"lost with the release", []int{0}},
		{"lost with this build", []int{0, 2}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := New(t, Options{SharedKey: true, Seed: newSeed()})
			u := &upgrade{t: t, rig: r}
			upgraded, released, lost := r.Nodes[0], r.Nodes[1], r.Nodes[2]
			for _, n := range r.Nodes {
				n.Binary = old
			}
			r.StartAll()
			kept := r.Allocate(released, 3)
			r.AwaitVoters(kept, 3)
			for _, i := range c.upgradedBefore {
				r.Nodes[i].WaitHealthy(2 * time.Minute)
				restartWith(r.Nodes[i], "")
				r.AwaitAlive(3)
			}
			for _, n := range r.Nodes {
				n.WaitHealthy(2 * time.Minute)
			}

			// Both survivors are down at once, so that gossip cannot tell either of them about the lost node.
			lost.Kill()
			released.Terminate()
			restartWith(upgraded, "")
			released.Start()
			r.AwaitAlive(2)

			createAndDeleteWith(r, r.Structure(), upgraded, upgraded, kept)
			u.writeAndCompare(upgraded, released)
			u.backUp(upgraded)
		})
	}
}

func restartWith(n *Node, binary string) {
	n.Terminate()
	n.Binary = binary
	n.Start()
}

// writeAndCompare has one node write a new label to every structure. All labels so far, and no others, must then be
// on that node and on the readers.
func (u *upgrade) writeAndCompare(writer *Node, readers ...*Node) {
	u.t.Helper()
	label := fmt.Sprintf("%03d", len(u.labels))
	u.labels = append(u.labels, label)
	u.call(writer, "write", label)
	for _, n := range append([]*Node{writer}, readers...) {
		if err := u.call(n, "read").Contents.Check(u.labels); err != nil {
			u.t.Fatalf("node %d: %v", n.Number, err)
		}
	}
}
