//go:build system

package procrig

import (
	"context"
	"errors"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

type snapshotAnswer struct {
	Err     string
	Upgrade []string // UpgradeError.Nodes
}

func takeSnapshot(cc copycat.CopyCat, structure string) (a snapshotAnswer) {
	ctx, cancel := context.WithTimeout(context.Background(), callPatience*3/4)
	defer cancel()
	id, err := copycat.ParseID(structure)
	if err == nil {
		err = copycat.TakeSnapshot(ctx, cc, id)
	}
	if err != nil {
		a.Err = err.Error()
	}
	if old, ok := errors.AsType[*copycat.UpgradeError](err); ok {
		a.Upgrade = old.Nodes
	}
	return a
}

// TestReleaseTakesASnapshotOnRequest has 0.11, the last release without TakeSnapshot, lead and hold two of three
// replicas. They must take the snapshot of the one upgraded subscriber, and that node must be able to roll back.
func TestReleaseTakesASnapshotOnRequest(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, releases["0.11"])
	t.Parallel()
	r := New(t, Options{SnapshotEntries: 100_000, Seed: newSeed()})
	leader, follower, upgraded := r.Nodes[0], r.Nodes[1], r.Nodes[2]
	leader.Binary, follower.Binary = old, old
	r.StartAll()
	s := r.Allocate(leader, 3)
	r.AwaitVoters(s, 3)
	catalog(leader, "prefer", s, leader.DataCenter, nil)
	r.Leader(s, follower, upgraded)
	take := func() snapshotAnswer {
		a, err := Call[snapshotAnswer](upgraded.Process(), "take snapshot", s.ID)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	expectHeld := func(commits uint64) {
		t.Helper()
		for _, n := range r.Nodes {
			st, err := n.Status()
			if x, _ := st.Structure(s.ID); err != nil || x.Snapshot != commits {
				t.Fatalf("node %d holds a snapshot of %d commits, want %d: %v", n.Number, x.Snapshot, commits, err)
			}
		}
	}

	addToLedger(t, follower, s, plainLedger{Amount: 1})
	if a := take(); len(a.Upgrade) != 1 {
		t.Fatalf("with only an old subscriber the answer is %+v, want an UpgradeError that names its node", a)
	}
	expectHeld(0)

	addToLedger(t, upgraded, s, plainLedger{Amount: 2})
	if a := take(); a.Err != "" {
		t.Fatal(a.Err)
	}
	expectHeld(2)

	upgraded.Terminate()
	upgraded.Binary = old
	upgraded.Start()
	for _, n := range r.Nodes {
		if got := addToLedger(t, n, s, plainLedger{}); got.Amount != 3 {
			t.Errorf("after the rollback node %d has the amount %d, want 3", n.Number, got.Amount)
		}
	}
}
