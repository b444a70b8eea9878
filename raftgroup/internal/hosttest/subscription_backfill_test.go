package hosttest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// swallowingNet lets one call go unanswered when it is told to.
type swallowingNet struct {
	api.Network
	next *atomic.Bool
}

func (n swallowingNet) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	if n.next.CompareAndSwap(true, false) {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return n.Network.Call(ctx, to, method, request)
}

// TestBackfillPastASilentNode: the first node that is asked for entries does not use up the time of the next one,
// or a consumer would have to load a snapshot for a few changes.
func TestBackfillPastASilentNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		var swallow atomic.Bool
		asker := c.Nodes[2]
		c.Tune = func(cfg *raftgroup.Config) {
			if cfg.Node == asker.ID {
				cfg.Network = swallowingNet{cfg.Network, &swallow}
			}
		}
		s := c.Born(rig.Structure(9), 3, api.Options{})
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		proposeSingly(c, j, 5)
		awaitQuiet(c)
		swallow.Store(true)
		began := time.Now()
		entries, err := askBackfill(asker.Host, s, asker.Host.Groups()[0].Applied-3, 3)
		if took := time.Since(began); err != nil || len(entries) != 3 || took < time.Second {
			t.Errorf("%d entries after %s: %v", len(entries), took, err)
		}
	})
}
