package publicapi

import (
	"context"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// A channel loop may return when open's context ends, and leave more commits unread than the channel holds.
func TestKeeperEndsChannelsThatNobodyReads(t *testing.T) {
	type channels struct {
		propose chan<- []byte
		commits <-chan []byte
		errs    <-chan error
	}
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		channel := copycat.NamedID("channel")
		kept := rig.Must(copycat.KeepOpen(ctx, c.Node(1), func(_ context.Context, cc copycat.CopyCat) (*channels, error) {
			propose, commits, errs, _, err := cc.SubscribeToDataStructure(channel, func() ([]byte, error) { return nil, nil })
			return &channels{propose, commits, errs}, err
		}))(t)
		withBacklog := func() *channels {
			ch := rig.Must(kept.Get(ctx))(t)
			for range 200 {
				ch.propose <- []byte("unread")
			}
			rig.Eventually(t, func() bool { return len(ch.commits) > 0 })
			return ch
		}
		awaitEnd := func(ch *channels) {
			t.Helper()
			for open := true; open; {
				select {
				case _, open = <-ch.errs:
				case <-ctx.Done():
					t.Fatal("the subscription has not ended")
				}
			}
		}

		replaced := withBacklog()
		undoPoint(ctx, t, c.Node(0))("channel")
		awaitEnd(replaced)

		last := withBacklog()
		rig.Is(t, kept.Close(ctx), nil)
		awaitEnd(last)
		rig.Eventually(t, func() bool {
			st, _ := c.Node(0).DataStructureStatus(channel)
			return st.Sessions == 0
		})
	})
}
