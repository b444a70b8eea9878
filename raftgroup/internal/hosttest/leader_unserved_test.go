package hosttest_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestLearnerThatTheNextLeaderCannotServe: a leader that still has the whole log takes a learner on, and dies before
// it has sent any. The next one has only a snapshot that does not list the learner, and nobody but the learner
// subscribes, so that no newer one is made.
func TestLearnerThatTheNextLeaderCannotServe(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		first, maker, joiner := c.Nodes[0], c.Nodes[1], c.Nodes[3]
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.CompactionTail, cfg.ReplaceAfter = 1, time.Hour
			if cfg.Node == first.ID {
				net := &faultyNet{Network: slowLineNet{cfg.Network, &slowLine{to: joiner.ID, rate: 1, limit: 1}}}
				net.onFetch(func(context.Context, id.Node, grouppb.FetchRequest) (io.ReadCloser, error) {
					return nil, errors.New("the test says that it is busy")
				})
				cfg.Network = net
			}
		}
		cfg := api.SubscriptionConfig{Structure: c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 20})}
		j := subscribe(t, maker, cfg)
		proposeSingly(c, j, 30)
		close(j.sub.Propose())
		time.Sleep(20 * time.Second) // virtual: the others hold the snapshot
		cfg.Join = true
		late := subscribe(t, joiner, cfg)
		c.Wait(time.Minute, "the learner", func() bool { return len(first.Host.Groups()[0].Learners) == 1 })
		first.Stop()
		c.Wait(20*time.Minute, "all changes at the learner", func() bool { return late.count() == 30 })
	})
}
