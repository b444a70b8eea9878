package publicapi

import (
	"context"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestTroubledStructureDoesNotBlockAnother(t *testing.T) {
	long.Only(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		cc := c.Node(0)
		rig.Is(t, cc.CreateDataStructure(ctx, registerID, copycat.WithVoters(1), copycat.WithPinnedDataCenters("dc1")), nil)
		other, troubled := rig.Must(openRegister(ctx, cc))(t), runText(ctx, t, cc)

		rig.Is(t, troubled.Propose(ctx, make([]byte, 3<<20)), nil)
		for base := troubled.provided.Load(); troubled.provided.Load() == base; time.Sleep(10 * time.Millisecond) {
			spell(ctx, t, troubled.Channels, "a")
		}
		rig.Must(other.Propose(forASecond(t), "beside a snapshot"))(t)
		rig.Equal(t, hasTextSnapshot(cc), false)

		unread := rig.Must(openText(ctx, cc))(t)
		rig.Is(t, nextError(ctx, unread.Channels), copycat.ErrSlowConsumer)
		rig.Must(other.Propose(forASecond(t), "beside a slow consumer"))(t)

		c.Isolate(0)
		rig.Is(t, troubled.Propose(copycat.RequireQuorum(ctx), []byte("b")), copycat.ErrNoQuorum)
		rig.Must(other.Propose(forASecond(t), "beside a lost quorum"))(t)
	}, snapshotOften, func(cfg *copycat.Config) { cfg.SnapshotBandwidth = 1 << 20 })
}
