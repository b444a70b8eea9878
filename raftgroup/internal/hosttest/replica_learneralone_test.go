package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestLearnerWhoseLeaderDied: a learner's raft never forgets a leader by itself. Its
// status does, so that the catalog is asked whether the structure still is, and
// names the leader again when it is back.
func TestLearnerWhoseLeaderDied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
		leader, n := c.Nodes[0], c.Nodes[1]
		if err := n.Host.Join(s, leader.ID); err != nil {
			t.Fatal(err)
		}
		status := func() api.GroupStatus {
			g, ok := n.Host.Group(s)
			if !ok {
				return api.GroupStatus{}
			}
			return g.Status()
		}
		follows := func() bool {
			st := status()
			return st.Role == "learner" && st.LeaderNode == leader.ID && !st.Leaderless
		}
		c.Wait(time.Minute, "a learner with a leader", follows)
		leader.Crash(1)
		c.Wait(time.Minute, "the learner to see that it has no leader", func() bool {
			st := status()
			return st.Leader == 0 && st.LeaderNode.IsZero() && st.Leaderless
		})
		leader.Start()
		c.Wait(time.Minute, "the leader again", follows)
	})
}

// TestProposeOnALearnerThatWasCutOff: the leader of a learner cannot be reached for a while.
// What is proposed there meanwhile is committed soon after the link is back, however long that took.
func TestProposeOnALearnerThatWasCutOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
		leader, n := c.Nodes[0], c.Nodes[1]
		if err := n.Host.Join(s, leader.ID); err != nil {
			t.Fatal(err)
		}
		c.Wait(time.Minute, "a learner", func() bool { _, learners := voters(c, s); return learners == 1 })
		j := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		j.propose("before", 1)
		c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
		c.Net.Cut(n.ID, leader.ID)
		c.Net.Cut(leader.ID, n.ID)
		j.propose("meanwhile", 1)
		time.Sleep(35 * time.Second)
		g, _ := n.Host.Group(s)
		if !g.Status().QuorumLost {
			t.Error("the learner does not say that it has lost its quorum")
		}
		c.Net.Heal()
		c.Wait(3*time.Second, "the other one", func() bool { return j.count() == 2 })
		c.Wait(time.Second, "the quorum", func() bool { return !g.Status().QuorumLost })
	})
}
