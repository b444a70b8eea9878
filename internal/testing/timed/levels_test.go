//go:build system

package timed_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestOldMemberBlocksTheLevel(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.old[1].Store(true)
		c.unknown[2].Store(true)
		k := c.subscribe(0, time.Second)
		_, proposeErr := k.ProposeAndWait(c.ctx(), []byte("1s"))
		_, sessionErr := k.Session(c.ctx())
		for _, err := range []error{k.AwaitLevel(c.ctx()), proposeErr, sessionErr, k.ReadBarrier(c.ctx())} {
			var e *api.UpgradeError
			if !errors.As(err, &e) || !slices.Equal(e.Nodes, []string{c.Nodes[1].ID.String()}) || !slices.Equal(e.Unknown, []string{c.Nodes[2].ID.String()}) {
				t.Errorf("got %v", err)
			}
		}
		c.old[1].Store(false)
		if err := c.subscribe(0, 0).AwaitLevel(c.ctx()); !errors.Is(err, api.ErrUpgradeRequired) {
			t.Errorf("with a member of unknown version: %v", err)
		}
		if st := c.status(0); st.Applied > st.Term {
			t.Errorf("refused subscriptions wrote to the log: %+v", st)
		}
		c.unknown[2].Store(false)
		c.Nodes[2].Stop() // its last known version counts
		c.subscribe(0, time.Second).after(0)
	})
}

func TestPlacementPassesOverOldNodes(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.subscribe(0, 0).after(0)
		c.old[3].Store(true)
		c.Nodes[3].Start()
		c.Nodes[2].Stop()
		time.Sleep(90 * time.Second)
		if groups := c.Nodes[3].Host.Groups(); len(groups) != 0 {
			t.Errorf("the old node has %+v", groups)
		}
		c.Nodes[4].Start()
		c.Wait(time.Minute, "a voter on the new node", func() bool { return c.status(4).Voter })
	})
}

func TestRunningSubscriptionRaisesTheLevel(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.subscribe(0, 0)
		k.after(0)
		c.old[1].Store(true)
		if level := k.AvailableFeatureLevel(); level != 1 {
			t.Errorf("level %d is available beside an old node", level)
		}
		for _, level := range []uint32{2, 2, raftgroup.FeatureLevel + 1} {
			if err := k.RequireFeatureLevel(c.ctx(), level); !errors.Is(err, api.ErrUpgradeRequired) {
				t.Errorf("level %d: %v", level, err)
			}
		}
		k.after(0) // the refusal has not ended the subscription
		c.old[1].Store(false)
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		c.must(k.RequireFeatureLevel(c.ctx(), 2))
		c.old[1].Store(true)
		if level := k.AvailableFeatureLevel(); level != 2 {
			t.Errorf("the structure has level %d", level)
		}
	})
}

func TestUnsubscribingEndsTheWaitForALevel(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.subscribe(0, 0)
		k.after(0)
		c.must(k.Unsubscribe(c.ctx()))
		if err := k.RequireFeatureLevel(c.ctx(), raftgroup.FeatureLevel); !errors.Is(err, api.ErrClosed) {
			t.Errorf("got %v", err)
		}
	})
}
