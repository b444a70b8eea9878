package hosttest_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// TestProposalsExpireWhileNothingCanBeProposed: a change waits on a node that has no
// replica yet, or whose replica cannot go on. It is given up after its time like any
// other, and not committed minutes later, when the node can propose again.
func TestProposalsExpireWhileNothingCanBeProposed(t *testing.T) {
	t.Parallel()
	type act func(*testing.T, *rig.Cluster, *faultyLog, id.Structure)
	join := func(t *testing.T, c *rig.Cluster, _ *faultyLog, s id.Structure) {
		if err := c.Nodes[1].Host.Join(s, c.Nodes[0].ID); err != nil {
			t.Fatal(err)
		}
		c.Wait(time.Minute, "a learner", func() bool { return holds(c.Nodes[1], s) })
	}
	remove := func(t *testing.T, c *rig.Cluster, _ *faultyLog, s id.Structure) {
		if err := removeReplica(c.Nodes[1].Host, s); err != nil {
			t.Fatal(err)
		}
	}
	fill := func(_ *testing.T, _ *rig.Cluster, log *faultyLog, _ id.Structure) { log.refuse(wal.ErrDiskFull) }
	makeRoom := func(_ *testing.T, _ *rig.Cluster, log *faultyLog, _ id.Structure) { log.refuse(nil) }
	for name, fault := range map[string]struct{ begin, end act }{
		"no replica": {remove, join},
		"disk full":  {fill, makeRoom},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 2, 1)
				var log *faultyLog // of the second node
				c.Tune = func(cfg *raftgroup.Config) {
					log = &faultyLog{Log: cfg.Log.(*wal.Log)}
					cfg.Log = log
				}
				s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
				other := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
				join(t, c, log, s)
				j := subscribe(t, c.Nodes[1], api.SubscriptionConfig{Structure: s, ProposalTimeout: 5 * time.Second})
				j.propose("before", 1)
				c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })

				fault.begin(t, c, log, s)
				other.propose("other", 1) // a learner with a full disk hears of it by this
				time.Sleep(time.Second)
				j.propose("late", 1)
				time.Sleep(4 * time.Second)
				if j.told(api.ErrProposalExpired) {
					t.Error("given up before its time")
				}
				time.Sleep(2 * time.Second)
				if !j.told(api.ErrProposalExpired) {
					t.Errorf("not given up after 6 s; errors %v", j.errors())
				}
				fault.end(t, c, log, s)
				j.propose("after", 1)
				c.Wait(2*time.Minute, "what is proposed afterwards", func() bool { return slices.Contains(j.all(), "after-0") })
				if got := other.all(); slices.Contains(got, "late-0") {
					t.Errorf("committed after its time: %v", got)
				}
			})
		})
	}
}
