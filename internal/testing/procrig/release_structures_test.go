//go:build system

package procrig

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/released"
)

// TestReleaseStructures uses every ready-made structure from each node, at each stage of an upgrade from
// the last release. The program uses nothing new, so the whole cluster is then rolled back.
// Snapshots are frequent, so the versions load each other's, and compare their digests.
func TestReleaseStructures(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	u := &upgrade{t: t, rig: New(t, Options{SharedKey: true, SnapshotEntries: 10, Seed: newSeed()})}
	nodes := u.rig.Nodes
	for _, n := range nodes {
		n.Binary = old
	}
	u.rig.StartAll()
	u.callLevel2(nodes[0], "configure")
	u.useFromEachNode()

	u.restart(nodes[0], "")
	u.useFromEachNode()
	u.call(nodes[0], "grow")
	u.backUp(nodes[0])
	u.restart(nodes[1], "")
	for _, n := range nodes {
		u.callLevel2(n, "rotate")
	}
	u.useFromEachNode()
	u.call(nodes[2], "grow")
	u.backUp(nodes[2])
	u.restart(nodes[2], "")
	u.call(nodes[1], "grow")
	u.useFromEachNode()
	u.expectRollbackLevel(nodes[0], released.Last().Level)

	for _, n := range nodes {
		u.restart(n, old)
	}
	u.useFromEachNode()
	u.call(nodes[0], "drain", u.labels...)
	u.callLevel2(nodes[0], "drain")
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

// callLevel2 is call for the features of level 2.
func (u *upgrade) callLevel2(n *Node, action string, labels ...string) level2Answer {
	u.t.Helper()
	a, err := Call[level2Answer](n.Process(), "level 2", specimenRequest{action, labels})
	if err != nil || a.Err != "" {
		u.rig.dump()
		u.t.Fatalf("node %d: level 2: %s %v: %v %s", n.Number, action, labels, err, a.Err)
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
	u.callLevel2(n, "read")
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
		u.useLevel2(writer, label)
		u.useLevel3(writer)
	}
}

func (u *upgrade) useLevel2(writer *Node, label string) {
	u.t.Helper()
	u.callLevel2(writer, "write", label)
	u.callLevel2(writer, "keep alive")
	u.callLevel2(writer, "hold")
	want := u.callLevel2(writer, "read")
	if err := want.Contents.Check(u.labels); err != nil {
		u.t.Fatalf("node %d: %v", writer.Number, err)
	}
	want.Claims = specimen.Held()
	for _, reader := range u.rig.Nodes {
		if diff := cmp.Diff(want, u.callLevel2(reader, "read")); diff != "" {
			u.t.Fatalf("(-node %d +node %d):\n%s", writer.Number, reader.Number, diff)
		}
	}
	u.callLevel2(writer, "release")
}

// useLevel3 has a node write the last label, and all nodes read the same.
func (u *upgrade) useLevel3(writer *Node) {
	u.t.Helper()
	call := func(n *Node, action string) specimen.Level3Contents {
		a, err := Call[level3Answer](n.Process(), "level 3", specimenRequest{action, u.labels})
		if err = errors.Join(err, a.Contents.Check(u.labels)); err != nil || a.Err != "" {
			u.rig.dump()
			u.t.Fatalf("node %d: level 3: %s: %v %s", n.Number, action, err, a.Err)
		}
		return a.Contents
	}
	want := call(writer, "write")
	for _, reader := range u.rig.Others(writer) {
		if diff := cmp.Diff(want, call(reader, "read")); diff != "" {
			u.t.Fatalf("(-node %d +node %d):\n%s", writer.Number, reader.Number, diff)
		}
	}
}

// backUp has a node of either version write a backup, which this build must restore.
func (u *upgrade) backUp(n *Node) {
	u.t.Helper()
	stream, err := nodestatus.Backup.Open(u.t.Context(), n.Dir, nodestatus.BackupRequest{}, nil)
	if err == nil {
		_, err = copycat.Restore(u.t.Context(), stream, u.t.TempDir(), copycat.RestoreOptions{})
		err = errors.Join(err, stream.Close())
	}
	if err != nil {
		u.t.Errorf("backup by node %d: %v", n.Number, err)
	}
}
