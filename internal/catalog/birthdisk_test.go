package catalog_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestNoBirthOnAFullDisk: the node that is picked first for a new structure's only voter has no room.
// The structure was born there, and took no change; now another node gets it.
func TestNoBirthOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 1)
		w.found(3)
		full := w.c.Nodes[1]
		full.FS.SetCapacity(full.FS.Used())
		s := rig.Structure(9)
		rec, err := w.on(0).svc.Create(t.Context(), s, api.Options{Voters: 1}, func([]id.Node) []id.Node { return []id.Node{full.ID, w.c.Nodes[0].ID} })
		if err != nil {
			t.Fatal(err)
		}
		for _, node := range rec.Members {
			if node == full.ID {
				t.Error("born on the node without room")
			}
		}
	})
}

// TestBirthBesideADiskThatHangs: no write returns on the node that creates a structure, and whose
// replica would be the first. The call once waited for good.
func TestBirthBesideADiskThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 1)
		w.found(3)
		works := make(chan struct{})
		w.c.Nodes[2].FS.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
			if op == memfs.OpSync || op == memfs.OpWrite {
				<-works
			}
			return nil
		})
		defer close(works)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		_, err := w.on(2).svc.Create(ctx, rig.Structure(9), api.Options{Voters: 1}, func([]id.Node) []id.Node { return []id.Node{w.c.Nodes[2].ID, w.c.Nodes[0].ID} })
		if took := time.Since(began); took > time.Minute {
			t.Errorf("took %v: %v", took, err)
		}
	})
}

// TestNodesArePickedAfterTheLookup: a node that has just started sees no other one, and does by the time at
// which it has asked the catalog.
func TestNodesArePickedAfterTheLookup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 9, 1)
		w.found(3)
		w.c.Net.SetLatency(50 * time.Millisecond)
		late := false // at a node that has no replica of the catalog
		for i := range w.c.Nodes {
			began, pick := time.Now(), w.pick(i)
			if _, err := w.on(i).svc.Create(t.Context(), rig.Structure(uint64(10+i)), api.Options{}, func([]id.Node) []id.Node {
				late = late || time.Since(began) >= 50*time.Millisecond
				return pick(nil)
			}); err != nil {
				t.Fatal(err)
			}
		}
		if !late {
			t.Error("all nodes pick before they ask")
		}
	})
}

// TestBirthsWithoutNodesKeepNoneOut: programs may wait for as long as they like for a data center that is
// not there yet.
func TestBirthsWithoutNodesKeepNoneOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 1)
		w.found(3)
		ctx, cancel := context.WithCancel(t.Context())
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer cancel()
		for i := range uint64(300) {
			waiting.Go(func() {
				if _, err := w.on(0).svc.Create(ctx, rig.Structure(100+i), api.Options{}, func([]id.Node) []id.Node { return nil }); !errors.Is(err, catalog.ErrNoNodes) {
					t.Errorf("without nodes: %v", err)
				}
			})
		}
		synctest.Wait()
		w.born(rig.Structure(99), api.Options{})
	})
}

// TestBirthBesideADiskThatStalls: one of three nodes is late once. To go on without it would mean a single voter,
// and commits on one disk.
func TestBirthBesideADiskThatStalls(t *testing.T) {
	t.Parallel()
	for stall, voters := range map[time.Duration]int{4 * time.Second: 3, 20 * time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 3, 1)
			w.found(3)
			works := make(chan struct{})
			w.c.Nodes[2].FS.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
				if op == memfs.OpSync {
					<-works
				}
				return nil
			})
			time.AfterFunc(stall, func() { close(works) })
			rec, err := w.on(0).svc.Create(t.Context(), rig.Structure(9), api.Options{}, w.pick(0))
			if err != nil || len(rec.Members) != voters {
				t.Errorf("with a stall of %s: %d voters, %v; want %d", stall, len(rec.Members), err, voters)
			}
			<-works
		})
	}
}

// TestBirthBesideOneLateAndOneDead: who was late once is not left out, wherever it ranks. The picker hears who is.
func TestBirthBesideOneLateAndOneDead(t *testing.T) {
	t.Parallel()
	for _, rank := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 3, 1)
			w.found(3)
			late, dead := w.c.Nodes[2], id.Node{0xdd}
			works := make(chan struct{})
			late.FS.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
				if op == memfs.OpSync {
					<-works
				}
				return nil
			})
			time.AfterFunc(4*time.Second, func() { close(works) })
			var left []id.Node
			pick := func(without []id.Node) []id.Node {
				left = slices.Clone(without)
				return slices.Insert([]id.Node{w.c.Nodes[0].ID, dead, w.c.Nodes[1].ID}, rank, late.ID)
			}
			if rec, err := w.on(0).svc.Create(t.Context(), rig.Structure(9), api.Options{}, pick); err != nil || len(rec.Members) != 3 {
				t.Errorf("the late one at %d: %d voters, %v", rank, len(rec.Members), err)
			}
			if !slices.Equal(left, []id.Node{dead}) {
				t.Errorf("the late one at %d: picked without %v", rank, left)
			}
			<-works
		})
	}
}
