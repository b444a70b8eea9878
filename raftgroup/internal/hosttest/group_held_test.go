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

func TestHeldOnlyVoterLeadsAsSoonAsItMay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var held atomic.Bool
		held.Store(true)
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.Held = held.Load }
		s := c.Born(rig.Structure(9), 1, api.Options{})
		leads := func() bool {
			st, _ := c.Nodes[0].Host.GroupStatus(s)
			return st.IsLeader
		}
		if time.Sleep(time.Minute); leads() {
			t.Fatal("the replica has elected itself")
		}
		held.Store(false)
		c.Wait(300*time.Millisecond, "a leader", leads)
	})
}
