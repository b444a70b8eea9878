//go:build system

package procrig

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/raftgroup"
)

// TestReleaseAndAParkedReplica kills a voter until it is replaced, and starts it again. Either release reuses the parked data.
func TestReleaseAndAParkedReplica(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	for name, c := range map[string]struct {
		others, restarted string // binaries; empty: this build
	}{
		"this build":          {},
		"rollback":            {restarted: old},
		"the release's group": {others: old},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := New(t, Options{
				SharedKey: true, DataCenters: []string{"dc1", "dc2", "dc3", "dc4"}, ReplaceAfter: "8s", SnapshotEntries: 100_000, Seed: newSeed(),
			})
			for _, n := range r.Nodes {
				n.Binary = c.others
			}
			r.StartAll()
			s := r.Allocate(r.Nodes[0], 3)
			r.Wait(2*time.Minute, "three voters", func() (bool, string) { return whole(r) })
			leader := r.Leader(s)
			writer := leader.Subscribe(s)
			writer.Load(pace)
			r.More(20, writer)
			away, nodeID := holderOf(t, s, r.Others(leader))
			away.Kill()
			before := storedReplica(t, away, s)
			r.Wait(2*time.Minute, "a voter in its place", func() (bool, string) { return whole(r, nodeID) })

			away.Binary = ""
			away.Start()
			r.Wait(time.Minute, "a parked replica", func() (bool, string) { return strings.Contains(away.Log(), "is parked"), "" })
			if c.others == "" {
				away.Kill()
				expectNoCopy(t, away, s)
				away.Binary = c.restarted
				away.Start()
			}
			reader := away.Subscribe(s)
			r.Wait(time.Minute, "a new replica", func() (bool, string) {
				st, err := reader.State()
				return err == nil && st.Len > 0, ""
			})
			r.More(100, writer, reader)
			finish(t, r)
			if after := storedReplica(t, away, s); after.Replica == before.Replica || after.Local != before.Local {
				t.Errorf("the node had %+v, and has %+v", before, after)
			}
		})
	}
}

// holderOf returns one of the nodes that has a replica of a structure, and its ID.
func holderOf(t *testing.T, s *Structure, nodes []*Node) (*Node, string) {
	for _, n := range nodes {
		st, err := n.Status()
		if err == nil && slices.ContainsFunc(st.Structures, func(x StructureState) bool { return x.ID == s.ID }) {
			return n, st.NodeID
		}
	}
	t.Fatal("no other node has a replica")
	return nil, ""
}

// storedReplica returns a stopped node's only replica of a structure.
func storedReplica(t *testing.T, n *Node, s *Structure) operator.Group {
	t.Helper()
	report, err := operator.Inspect(n.Dir, false)
	groups := slices.DeleteFunc(report.Groups, func(g operator.Group) bool { return g.Structure != s.ID })
	if err != nil || len(groups) != 1 {
		t.Fatalf("node %d has the replicas %+v: %v", n.Number, groups, err)
	}
	return groups[0]
}

// expectNoCopy checks that a stopped node's replica is parked, and that copycat recover does not offer it.
func expectNoCopy(t *testing.T, n *Node, s *Structure) {
	t.Helper()
	if g := storedReplica(t, n, s); g.Phase != raftgroup.PhaseParked {
		t.Fatalf("the replica is %s", g.Phase)
	}
	cases, _, err := operator.Cases([]string{n.Dir}, true)
	if err != nil || slices.ContainsFunc(cases, func(c operator.Case) bool { return c.Structure == s.ID }) {
		t.Errorf("the parked replica can be recovered: %+v, %v", cases, err)
	}
}
