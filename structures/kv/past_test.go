package kv

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/copycattest"
)

// A revision from another node is valid, although the local copy does not have it yet.
func TestViewAtCatchesUpWithARevision(t *testing.T) {
	t.Parallel()
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		writer, reader := open[int](t, c.Node(0)), open[int](t, c.Node(2))
		c.SetLatency(0, 2, 100*time.Millisecond)
		c.SetLatency(1, 2, 100*time.Millisecond)
		put, err := writer.Put(t.Context(), "k", 1)
		check(t, err)
		view, err := reader.ViewAt(t.Context(), put.Revision)
		check(t, err)
		entry, err := view.Get("k")
		check(t, err)
		equal(t, entry.Value, 1)
	})
}
