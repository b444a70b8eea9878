package claims

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/claimspb"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// The commands commit on a real node, but their results are withheld, as when they arrive in a snapshot.
func TestUnknownOutcomes(t *testing.T) {
	ctx, c := rig.Start(t, 1)
	l := rig.Must(Open(ctx, c.Nodes[0], base.Lock, "l", time.Minute, nil))(t)
	var withhold atomic.Bool
	propose := func(id lease.ID, op claimspb.Command_Op) error {
		_, err := l.propose(ctx, id, claimspb.Command{Op: op})
		if withhold.Swap(false) {
			return structures.ErrOutcomeUnknown
		}
		return err
	}
	keeper := lease.NewKeeper(l.handle, func(_ context.Context, id lease.ID, _ lease.Reason) error {
		return propose(id, claimspb.Command_REMOVE)
	})

	withhold.Store(true)
	held := rig.Must(keeper.Acquire(ctx, func(id lease.ID) error { return propose(id, claimspb.Command_ADD_IF_EMPTY) }))(t)
	head, length, err := l.First(ctx, nil, 1)
	rig.Is(t, err, nil)
	rig.Equal(t, length, 1)
	rig.Equal(t, head[0].ID, held.ID())

	withhold.Store(true)
	rig.Is(t, held.End(ctx, lease.Completed), nil)
	rig.Must(l.TryLead(ctx))(t)
	rig.Is(t, keeper.Close(ctx), nil)
}
