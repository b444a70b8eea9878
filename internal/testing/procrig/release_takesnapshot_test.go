//go:build system

package procrig

import (
	"context"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// takeSnapshot returns the error's text.
func takeSnapshot(cc copycat.CopyCat, structure string) string {
	ctx, cancel := context.WithTimeout(context.Background(), callPatience*3/4)
	defer cancel()
	id, err := copycat.ParseID(structure)
	if err == nil {
		err = copycat.TakeSnapshot(ctx, cc, id)
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// TestReleaseTakesASnapshotOnRequest has the last release lead and hold two of three
// replicas. They must take the snapshot of the one upgraded subscriber, and that node must be able to roll back.
func TestReleaseTakesASnapshotOnRequest(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	r := New(t, Options{SharedKey: true, SnapshotEntries: 100_000, Seed: newSeed()})
	leader, follower, upgraded := r.Nodes[0], r.Nodes[1], r.Nodes[2]
	leader.Binary, follower.Binary = old, old
	r.StartAll()
	s := r.Allocate(leader, 3)
	r.AwaitVoters(s, 3)
	catalog(leader, "prefer", s, leader.DataCenter, nil)
	r.Leader(s, follower, upgraded)
	expectHeld := func(commits uint64) {
		t.Helper()
		for _, n := range r.Nodes {
			st, err := n.Status()
			if x, _ := st.Structure(s.ID); err != nil || x.Snapshot != commits {
				t.Fatalf("node %d holds a snapshot of %d commits, want %d: %v", n.Number, x.Snapshot, commits, err)
			}
		}
	}

	addToLedger(t, upgraded, s, plainLedger{Amount: 3})
	if failure, err := Call[string](upgraded.Process(), "take snapshot", s.ID); err != nil || failure != "" {
		t.Fatal(failure, err)
	}
	expectHeld(1)

	upgraded.Terminate()
	upgraded.Binary = old
	upgraded.Start()
	for _, n := range r.Nodes {
		if got := addToLedger(t, n, s, plainLedger{}); got.Amount != 3 {
			t.Errorf("after the rollback node %d has the amount %d, want 3", n.Number, got.Amount)
		}
	}
}
