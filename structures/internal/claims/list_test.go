package claims

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/claimspb"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// The commands commit on a real node, but their results are withheld, as when they arrive in a snapshot.
func TestUnknownOutcomes(t *testing.T) {
	ctx, c := rig.Start(t, 1)
	l := rig.Must(Open(ctx, c.Nodes[0], base.Config{Format: formatOf(base.Lock), Name: "l", SessionTTL: time.Minute}))(t)
	var withhold atomic.Bool
	propose := func(id lease.ID, op claimspb.Command_Op) error {
		_, err := l.propose(ctx, id, claimspb.Command{Op: op})
		if withhold.Swap(false) {
			return structures.ErrOutcomeUnknown
		}
		return err
	}
	keeper := lease.NewKeeper(l.Handle, func(_ context.Context, id lease.ID, _ lease.Reason) error {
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
	rig.Must(l.Acquire(ctx, Request{Try: true}))(t)
	rig.Is(t, keeper.Close(ctx), nil)
}

func TestGrantInsideASnapshot(t *testing.T) {
	long.Only(t)
	ctx, cc := t.Context(), copycattest.StartCluster(t, 1, func(c *copycat.Config) { c.SnapshotEntries = 50 }).Nodes[0]
	fast := rig.Must(Open(ctx, cc, base.Config{Format: formatOf(base.Lock), Name: "l", SessionTTL: time.Minute}))(t)
	slow := rig.Must(Open(ctx, cc, base.Config{Format: formatOf(base.Lock), Name: "l", SessionTTL: time.Minute}))(t)
	rig.Must(slow.Session(ctx))(t)
	holder := rig.Must(fast.Acquire(ctx, Request{}))(t)
	advance := func(entries int) {
		for range entries {
			rig.Is(t, fast.Update(ctx, holder, nil), nil)
		}
	}
	var wait func() (Owned, error)
	var queued []Claim
	rig.Is(t, slow.Exclusive(func() { // stalls its subscription
		advance(100)
		wait = rig.Go(func() (Owned, error) { return slow.Acquire(ctx, Request{}) })
		rig.Is(t, fast.Wait(ctx, func() bool { queued = fast.machine.first(2); return len(queued) == 2 }), nil)
		const logTail = 1024
		compacted := fast.Handle.Subscription().Position().Index() + logTail
		rig.Eventually(t, func() bool {
			advance(5)
			s, _ := cc.DataStructureStatus(copycat.NamedID("l"))
			return s.Snapshot > compacted
		})
		rig.Is(t, holder.End(ctx, lease.Completed), nil)
	}), nil)
	rig.Equal(t, rig.Must(wait())(t).Token, queued[1].Token) // it kept its place
}

func TestBreakInsideASnapshot(t *testing.T) {
	t.Parallel()
	ctx, cc := t.Context(), copycattest.StartCluster(t, 1).Nodes[0]
	l := rig.Must(Open(ctx, cc, base.Config{Format: formatOf(base.LockSet), Name: "l", SessionTTL: time.Minute}))(t)
	kept := rig.Must(l.Acquire(ctx, Request{Key: "kept"}))(t)
	var snapshot bytes.Buffer
	rig.Is(t, rig.Must(l.Capture())(t)(&snapshot), nil)
	gone := rig.Must(l.Acquire(ctx, Request{Key: "gone"}))(t)

	rig.Is(t, l.Restore(&snapshot), nil)
	rig.Is(t, gone.Err(), ErrBroken)
	rig.Is(t, kept.Err(), nil)
	rig.Is(t, l.Break(ctx, kept.Token), nil)
	rig.Is(t, kept.Err(), ErrBroken)
}
