//go:build system

package main

import (
	"errors"
	"path"
	"slices"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func plan() load.Plan {
	return load.Plan{Nodes: 3, Structures: 2, Payload: 5000, Outstanding: 64, Proposers: load.AtLeader, Seconds: 1}
}

// small is how tests set it up: their files go round many times.
var small = settings{batches: 2, ringBytes: 1 << 20}

func TestAllComesBackInOrder(t *testing.T) {
	t.Parallel()
	l := load.New(plan())
	sys, err := small.open(t.Context(), t.TempDir(), l)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(l.Fill(t.Context(), sys, 1000), sys.Close()); err != nil {
		t.Fatal(err)
	}
	if o := l.Outcome(); o.FirstError != nil || l.Consumer(0, 1).Handed() != 500 {
		t.Errorf("%d of 500 changes, %v", l.Consumer(0, 1).Handed(), o.FirstError)
	}
}

// TestWaitsForAMajority: a yardstick that applied what is not durable would measure nothing.
func TestWaitsForAMajority(t *testing.T) {
	t.Parallel()
	p := plan()
	p.Structures, p.Outstanding = 1, 1 // so each sync of a node that keeps up is of one change
	l, files := load.New(p), memfs.New()
	if err := files.MkdirAll("nodes"); err != nil {
		t.Fatal(err)
	}
	sys, err := small.openOn(files, "nodes", l)
	if err != nil {
		t.Fatal(err)
	}
	var syncs [2]atomic.Uint64
	hung := make(chan struct{})
	files.SetFault(func(op memfs.Op, name string, _, _ int64) error {
		node := slices.Index([]string{"node0", "node1"}, path.Base(name))
		if node < 0 {
			<-hung
		} else if op == memfs.OpSync && l.Consumer(0, 0).Handed() >= syncs[node].Add(1) {
			t.Errorf("a change was applied before %s had synced it", name)
		}
		return nil
	})
	const changes = 10 // they fit into the socket of the third node
	err = l.Fill(t.Context(), sys, changes)
	close(hung)
	if err := errors.Join(err, sys.Close()); err != nil || syncs[0].Load() != changes || syncs[1].Load() != changes {
		t.Errorf("%d and %d syncs for %d changes, %v", syncs[0].Load(), syncs[1].Load(), changes, err)
	}
}

func TestScenarioFlags(t *testing.T) {
	t.Parallel()
	for _, args := range compare.Arguments("bare") {
		if err := command().Check(args); err != nil {
			t.Errorf("%v: %v", args, err)
		}
	}
}
