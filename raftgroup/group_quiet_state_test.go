package raftgroup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
)

// TestQuietReplicasReleaseTheirState: what rests holds on to nothing that only busy times
// need. With TestReplicaIsSmall it keeps ten thousand idle structures cheap.
func TestQuietReplicasReleaseTheirState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 3)
		s := c.Born(rig.Structure(9), 3, raftgroup.Options{})
		for range 2 {
			awaitQuiet(c)
			leader, others := leaderOf(c, s)
			time.Sleep(time.Second) // of the test's clock: the last step is over
			synctest.Wait()
			if active, leads := leader.Host.HeldState(s); active || !leads {
				t.Errorf("the leader that rests holds the state of an active replica: %t, want false; of a leader: %t, want true", active, leads)
			}
			for _, n := range others {
				if active, leads := n.Host.HeldState(s); active || leads {
					t.Errorf("a follower that rests holds the state of an active replica: %t, and of a leader: %t", active, leads)
				}
			}
			leader.Crash(1) // once more behind an election that did not wait for a time-out
			c.Wait(time.Minute, "another leader", func() bool { now, _ := leaderOf(c, s); return now != nil && now != leader })
			leader.Start()
		}
	})
}
