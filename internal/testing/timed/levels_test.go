//go:build system

package timed_test

import (
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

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
