package catalog_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// lateLog is a log on a disk where a removal takes 50 ms, however many it writes at once.
type lateLog struct{ api.LogStore }

func (l lateLog) Submit(updates []wal.Update, done func(error)) {
	if !slices.ContainsFunc(updates, func(u wal.Update) bool { return u.Remove }) {
		l.LogStore.Submit(updates, done)
		return
	}
	time.AfterFunc(50*time.Millisecond, func() { l.LogStore.Submit(updates, done) })
}

// TestManyDeletionsAtOnce: a program deletes structures faster than a sweep may commit, or than a disk syncs. Their replicas do not
// pile up, also on nodes without a replica of the catalog, and on one that was away and has to ask about each.
func TestManyDeletionsAtOnce(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 7, 1)
		tune := w.c.Tune
		w.c.Tune = func(cfg *raftgroup.Config) { tune(cfg); cfg.Log = lateLog{cfg.Log} }
		w.found(3)
		const many, perSweep = 300, 32
		each := func(f func(id.Structure) error) {
			var all sync.WaitGroup
			for i := range uint64(many) {
				all.Go(func() {
					if err := f(rig.Structure(100 + i)); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
		}
		svc := w.on(0).svc
		each(func(s id.Structure) error {
			_, err := svc.Create(t.Context(), s, api.Options{}, func([]id.Node) []id.Node {
				return []id.Node{w.c.Nodes[0].ID, w.c.Nodes[5].ID, w.c.Nodes[6].ID}
			})
			return err
		})
		w.c.Net.SetLatency(30 * time.Millisecond)
		there, away := w.c.Nodes[:6], w.c.Nodes[6]
		for _, n := range there {
			w.c.Net.Cut(n.ID, away.ID)
			w.c.Net.Cut(away.ID, n.ID)
		}
		each(func(s id.Structure) error { return svc.DeleteStructure(t.Context(), s) })
		has := func(n *rig.Node) bool { return len(n.Host.Groups()) > 1 }
		w.c.Wait(2*patience, "the replicas to go", func() bool { return !slices.ContainsFunc(there, has) }) // leaders stay for a patience
		time.Sleep(2 * patience)                                                                            // virtual: the other node has noticed that nobody leads them
		w.c.Net.Heal()
		w.c.Wait(time.Minute, "the first to go that were away", func() bool { return len(away.Host.Groups()) < many-perSweep })
		w.c.Wait(2*time.Second, "the others", func() bool { return len(away.Host.Groups()) <= 3*perSweep }) // some were just asked about in vain
	})
}

// TestMarkWithoutAQuorum: a node knows that the catalog has the mark of a deletion, and is cut off. The catalog may
// be rebuilt meanwhile from a replica that lacks it: so the node keeps what it would tell that one by.
func TestMarkWithoutAQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 1)
		w.found(3)
		rec := w.born(rig.Structure(80), api.Options{})
		if err := w.on(0).svc.DeleteStructure(t.Context(), rec.Structure); err != nil {
			t.Fatal(err)
		}
		w.c.Partition(w.c.Nodes[:1], w.c.Nodes[1:])
		time.Sleep(10 * patience) // for nothing to happen
		if len(w.c.Nodes[0].Host.Groups()) != 2 {
			t.Fatal("the replica has gone")
		}
		w.c.Partition(w.c.Nodes)
		w.gone(rec.Group())
	})
}

// TestCreateBeforeTheMark: subscribers hear of a deletion before the catalog does, and may create the structure
// anew at once.
func TestCreateBeforeTheMark(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 1)
		w.found(3)
		old := w.born(rig.Structure(80), api.Options{})
		r := w.reader(0, old.Structure)
		if _, err := w.on(1).EndGroup(t.Context(), old.Structure, old.Incarnation.Birth); err != nil {
			t.Fatal(err)
		}
		w.over(r)
		if anew := w.born(old.Structure, api.Options{}); anew.Incarnation.Birth <= old.Incarnation.Birth {
			t.Errorf("born as %s, after %s", anew.Incarnation, old.Incarnation)
		}
	})
}

// TestDeleteOnALoneNode: its leader has nobody to tell of the end, and does not stay for that. The process may
// not live so long.
func TestDeleteOnALoneNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 1)
		w.found(1)
		rec := w.born(rig.Structure(80), api.Options{})
		if err := w.on(0).svc.DeleteStructure(t.Context(), rec.Structure); err != nil {
			t.Fatal(err)
		}
		w.c.Wait(patience/2, "the replica to go", func() bool { return len(w.c.Nodes[0].Host.Groups()) == 1 })
	})
}
