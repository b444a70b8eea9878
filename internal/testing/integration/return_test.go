//go:build system

package integration

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
)

// While a node is down, one structure is deleted, and another is deleted and created again. From its first
// moment, the node neither lists nor serves what was deleted.
func TestReturningNodeShowsOnlyPresentStructures(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first := start(t, testConfig(t, "a"))
		seed := first.Status().GossipAddress
		start(t, testConfig(t, "a", seed))
		config := testConfig(t, "a", seed)
		away := start(t, config)
		waitStatus(t, first, "three nodes", func(s copycat.Status) bool { return alive(s) == 3 })
		kept, deleted, recreated := copycat.NamedID("kept"), copycat.NamedID("deleted"), copycat.NamedID("recreated")
		for _, s := range []*copycat.ID{kept, deleted, recreated} {
			l := newList(t, away, s.String())
			l.Propose <- []byte("old")
			l.WaitFor(1)
		}
		if err := away.WaitHealthy(t.Context()); err != nil {
			t.Fatal(err)
		}
		away.Shutdown()
		for _, s := range []*copycat.ID{deleted, recreated} {
			if err := first.DeleteDataStructure(t.Context(), s); err != nil {
				t.Fatal(err)
			}
		}
		if err := first.CreateDataStructure(t.Context(), recreated); err != nil {
			t.Fatal(err)
		}
		present := newList(t, first, recreated.String())
		present.Propose <- []byte("new")
		present.WaitFor(1)

		back := start(t, config)
		status := back.Status()
		if _, listed := structure(status, deleted.String()); listed {
			t.Error("the deleted structure is listed")
		}
		if _, listed := structure(status, kept.String()); !listed {
			t.Error("the kept structure is not listed")
		}
		l := newList(t, back, recreated.String())
		if l.WaitFor(1); !slices.Equal(l.All(), []string{"new"}) {
			t.Error("the recreated structure has", l.All())
		}
	})
}
