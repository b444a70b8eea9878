package hosttest_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestChannelsRefuseWhatNeedsAStateMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := rig.New(t, 1, 1), t.Context()
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: c.Born(rig.Structure(9), 1, api.Options{})})
		proposeSingly(c, j, 1)
		sub := j.sub
		_, proposed := sub.ProposeAndWait(ctx, []byte("a"))
		_, timed := sub.ReadTime(ctx)
		_, session := sub.Session(ctx)
		_, stored := c.Nodes[0].Host.AwaitStored(ctx, sub)
		for name, err := range map[string]error{
			"Send": sub.Send(ctx, []byte("b")), "ProposeAndWait": proposed, "ReadTime": timed, "Session": session, "AwaitStored": stored,
			"ReadBarrier": sub.ReadBarrier(ctx), "ReadFresh": sub.ReadFresh(ctx, 1),
			"ReadAtLeast": sub.ReadAtLeast(ctx, sub.Position()), "CloseSession": sub.CloseSession(ctx, 1),
		} {
			if !errors.Is(err, errors.ErrUnsupported) {
				t.Errorf("%s: got %v, want ErrUnsupported", name, err)
			}
		}
	})
}
