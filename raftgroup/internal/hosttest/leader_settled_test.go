package hosttest_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestLeaveSettlesThoughRaftCountsAnew has one of three nodes leave where the
// leader's look at its group falls, now and then, on the moment at which raft has
// begun to count anew who answers: for the time that nobody must have been there
// to take the place this says nothing, and it does not begin anew either.
func TestLeaveSettlesThoughRaftCountsAnew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 31)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ElectionTicks = 9 } // a look takes five
		s := c.Born(rig.Structure(9), 3, api.Options{})
		leader, _ := awaitLeader(c, s)
		goes := c.Nodes[(slices.Index(c.Nodes, leader)+1)%3]
		began := time.Now()
		if err := vacate(t, goes, 5*time.Minute); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 5*time.Second || took > 10*time.Second {
			t.Errorf("it left after %s, want 5 s and little more", took)
		}
	})
}
