package hosttest_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// freezer is a clock that goes on while nothing else does.
type freezer struct{ frozen atomic.Int64 }

func (f *freezer) Now() time.Time { return time.Now().Add(time.Duration(f.frozen.Load())) }

// TestLeaderThatStoodStill: all nodes are frozen for an hour, one of them a little sooner, so that the leader has
// begun to miss it. It has its time to come back all the same.
func TestLeaderThatStoodStill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		var clock freezer
		c.Tune = func(cfg *raftgroup.Config) { cfg.Clock = &clock }
		s := c.Born(rig.Structure(1), 3, api.Options{})
		group := func() api.GroupStatus { return c.Nodes[0].Host.Groups()[0] }
		j := newJournal(t)
		j.stops = true
		j.subscribe(c.Nodes[3], api.SubscriptionConfig{Structure: s, Join: true})
		c.Wait(time.Minute, "a session", func() bool { return group().Sessions == 1 && group().IsLeader })
		c.Partition(c.Nodes[:3])
		c.Wait(time.Minute, "that the leader misses it", func() bool { return len(group().Missing) > 0 })
		clock.frozen.Add(int64(time.Hour))
		time.Sleep(30 * time.Second) // half of ReplaceAfter
		if g := group(); g.Sessions != 1 || len(g.Learners) != 1 {
			t.Errorf("%d sessions, learners %v", g.Sessions, g.Learners)
		}
		c.Wait(time.Minute, "that it is given up", func() bool { return group().Sessions == 0 && len(group().Learners) == 0 })
	})
}
