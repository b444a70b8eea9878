package hosttest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// On crowded nodes, proposals and commit notices wait for their group's turn, and never for a tick.
func TestCrowdedNodesDeliverWithoutTicks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 12)
		c.Tune = func(cfg *raftgroup.Config) { cfg.SlowClockThreshold, cfg.Workers = 1, 1 }
		c.Net.KeepOrder()
		groups := make([][]*journal, 16)
		for i := range groups {
			s := c.Born(rig.Structure(uint64(i+1)), 3, api.Options{})
			for _, n := range c.Nodes {
				groups[i] = append(groups[i], subscribe(t, n, api.SubscriptionConfig{Structure: s}))
			}
		}
		for round := range 10 {
			for i, js := range groups {
				js[i%3].propose(fmt.Sprint(round), 1)
			}
			if round == 0 {
				time.Sleep(10 * time.Second) // virtual time, for elections and sessions
			}
			time.Sleep(10 * time.Millisecond)
			for i, js := range groups {
				for node, j := range js {
					if got := j.count(); got != round+1 {
						t.Fatalf("group %d has delivered %d of %d changes on node %d", i, got, round+1, node)
					}
				}
			}
		}
	})
}
