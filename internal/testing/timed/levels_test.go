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
		k := c.subscribe(0, 0)
		k.after(0)
		c.old[1].Store(true)
		c.unknown[2].Store(true)
		raise := func() error { return k.RequireFeatureLevel(c.ctx(), raftgroup.FeatureLevel) }
		names := func(node int) []string { return []string{c.Nodes[node].ID.String()} }
		if e, ok := errors.AsType[*api.UpgradeError](raise()); !ok || !slices.Equal(e.Nodes, names(1)) || !slices.Equal(e.Unknown, names(2)) {
			t.Errorf("got %v", e)
		}
		c.old[1].Store(false)
		if err := raise(); !errors.Is(err, api.ErrUpgradeRequired) {
			t.Errorf("with a member of unknown version: %v", err)
		}
		k.after(0) // the refusals have not ended the subscription
		if level := k.AvailableFeatureLevel(); level == raftgroup.FeatureLevel {
			t.Errorf("level %d is available", level)
		}
		c.unknown[2].Store(false)
		c.Nodes[2].Stop() // its last known version counts
		c.must(raise())
	})
}

func TestPlacementPassesOverOldNodes(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.must(c.subscribe(0, 0).RequireFeatureLevel(c.ctx(), raftgroup.FeatureLevel))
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
		if err := k.RequireFeatureLevel(c.ctx(), raftgroup.FeatureLevel+1); !errors.Is(err, api.ErrUpgradeRequired) {
			t.Errorf("a level that this build lacks: %v", err)
		}
		k.after(0)           // the refusal has not ended the subscription
		c.old[1].Store(true) // a stale record of a member prevents nothing
		c.unknown[2].Store(true)
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		c.must(k.RequireFeatureLevel(c.ctx(), 2))
		if level := c.status(0).FeatureLevel; level != 2 {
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
