package hashiraft_test

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestSnapshotIsRestoredInsteadOfTheLog(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx, id := t.Context(), copycat.NamedID("s")
		g := modelrig.Must(hashiraft.Open(ctx, c.Node(0), id, newTally()))(t)
		applied := g.Apply([]byte("a"), 0)
		modelrig.Is(t, applied.Error(), nil)
		modelrig.Is(t, g.Snapshot(time.Minute).Error(), nil)
		for node := range 3 {
			status, _ := c.Node(node).DataStructureStatus(id)
			modelrig.Equal(t, status.Snapshot, 1)
		}

		fsm := newTally()
		joined := modelrig.Must(hashiraft.Open(ctx, c.Node(1), id, fsm))(t)
		modelrig.Equal(t, fsm.counts, map[string]int{"a": 1})
		modelrig.Equal(t, fsm.restores, 1)
		modelrig.Equal(t, joined.AppliedIndex(), applied.Index())

		modelrig.Is(t, g.Apply([]byte("a"), 0).Error(), nil)
		modelrig.Is(t, joined.Close(ctx), nil)
		modelrig.Is(t, g.Close(ctx), nil)
		modelrig.Is(t, g.Snapshot(0).Error(), copycat.ErrNoSnapshot)
	})
}
