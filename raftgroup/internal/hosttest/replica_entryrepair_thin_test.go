package hosttest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// thinCalls is a network on which answers come at so many bytes a second.
type thinCalls struct {
	api.Network
	rate time.Duration
}

func (n thinCalls) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	answer, err := n.Network.Call(ctx, to, method, request)
	select {
	case <-time.After(time.Duration(len(answer)) * time.Second / n.rate):
		return answer, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// TestRottenEntryOverAThinLink: the entry takes longer to come than calls may.
func TestRottenEntryOverAThinLink(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRotten(t, api.Options{})
		r.first.sub.Propose() <- make([]byte, 8<<20)
		r.Wait(time.Minute, "the large change", func() bool { return r.victim.Host.Groups()[0].Commits == 1 })
		r.rot()
		r.victim.Stop()
		rots := r.Tune
		r.Tune = func(cfg *raftgroup.Config) {
			rots(cfg)
			cfg.Network = thinCalls{cfg.Network, 1 << 20}
		}
		r.victim.Start()
		r.whole(subscribe(t, r.victim, api.SubscriptionConfig{Structure: rig.Structure(9)}))
	})
}
