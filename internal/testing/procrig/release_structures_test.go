package procrig

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseStructures uses every ready-made structure from each node, at each stage of an upgrade from
// 2634e33e. The program uses nothing new, so the whole cluster is then rolled back. Snapshots are frequent,
// so the versions load each other's, and compare their digests.
func TestReleaseStructures(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, secondRelease)
	t.Parallel()
	u := &upgrade{t: t, rig: New(t, Options{SnapshotEntries: 10, Seed: newSeed()})}
	nodes := u.rig.Nodes
	for _, n := range nodes {
		n.Binary = old
	}
	u.rig.StartAll()
	u.useFromEachNode()

	u.restart(nodes[0], "")
	u.useFromEachNode()
	u.call(nodes[0], "grow")
	u.backUp(nodes[0])
	u.restart(nodes[1], "")
	u.useFromEachNode()
	u.call(nodes[2], "grow")
	u.backUp(nodes[2])
	u.restart(nodes[2], "")
	u.useFromEachNode()

	for _, n := range nodes {
		u.restart(n, old)
	}
	u.useFromEachNode()
	u.call(nodes[0], "drain", u.labels...)
	for _, n := range nodes {
		n.WaitHealthy(2 * time.Minute)
	}
}

// upgrade drives package specimen on a rig.
type upgrade struct {
	t      *testing.T
	rig    *Rig
	labels []string // written so far
}

func (u *upgrade) call(n *Node, action string, labels ...string) specimenAnswer {
	u.t.Helper()
	a, err := Call[specimenAnswer](n.Process(), "specimen", specimenRequest{action, labels})
	if err != nil || a.Err != "" {
		u.rig.dump()
		u.t.Fatalf("node %d: %s %v: %v %s", n.Number, action, labels, err, a.Err)
	}
	return a
}

func (u *upgrade) restart(n *Node, binary string) {
	u.t.Helper()
	n.WaitHealthy(2 * time.Minute)
	n.Terminate()
	n.Binary = binary
	n.Start()
	u.rig.AwaitAlive(len(u.rig.Nodes))
	u.call(n, "read")
}

// useFromEachNode has each node write and hold leases, and all nodes read the same.
func (u *upgrade) useFromEachNode() {
	u.t.Helper()
	for _, writer := range u.rig.Nodes {
		label := fmt.Sprintf("%03d", len(u.labels))
		u.labels = append(u.labels, label)
		u.call(writer, "write", label)
		u.call(writer, "hold", label)
		want := u.call(writer, "read")
		if err := want.Contents.Check(u.labels); err != nil {
			u.t.Fatalf("node %d: %v", writer.Number, err)
		}
		want.Leases = specimen.Leases{Locked: true, Leader: label, Members: []string{label}, InFlight: 1}
		for _, reader := range u.rig.Nodes {
			if diff := cmp.Diff(want, u.call(reader, "read")); diff != "" {
				u.t.Fatalf("(-node %d +node %d):\n%s", writer.Number, reader.Number, diff)
			}
		}
		u.call(writer, "release")
	}
}

// backUp has a node of either version write a backup, which this build must restore.
func (u *upgrade) backUp(n *Node) {
	u.t.Helper()
	stream, err := nodestatus.Backup(u.t.Context(), n.Dir, nodestatus.BackupRequest{})
	if err == nil {
		_, err = copycat.Restore(u.t.Context(), stream, u.t.TempDir(), copycat.RestoreOptions{})
		err = errors.Join(err, stream.Close())
	}
	if err != nil {
		u.t.Errorf("backup by node %d: %v", n.Number, err)
	}
}
