package node

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestQuorumProbeTellsAnElectionFromALostQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Net.SetLatency(100 * time.Millisecond) // so that an election lasts several ticks
		s := c.Born(rig.Structure(1), 3, api.Options{})
		status := func(n *rig.Node) api.GroupStatus {
			g, _ := n.Host.Group(s)
			return g.Status()
		}
		leads := func(n *rig.Node) bool { return n.Up() && status(n).IsLeader }
		c.Wait(time.Minute, "a leader", func() bool { return slices.ContainsFunc(c.Nodes, leads) })
		leader := slices.IndexFunc(c.Nodes, leads)
		own, other := c.Nodes[(leader+1)%3], c.Nodes[(leader+2)%3]
		probe, stop := newQuorumProbe(t.Context(), own.Host)
		defer stop()

		c.Nodes[leader].Crash(1)
		c.Wait(time.Minute, "an election", func() bool { return status(own).Leaderless })
		c.Wait(time.Minute, "a new leader", func() bool {
			if probe.checkLost(s) {
				t.Fatal("an election counts as a lost quorum")
			}
			return !status(own).Leaderless
		})

		other.Crash(1)
		c.Wait(time.Minute, "a lost quorum", func() bool { return probe.checkLost(s) })
		if status(own).QuorumLost {
			t.Error("the probe has noticed the loss no sooner than the replica")
		}
	})
}
