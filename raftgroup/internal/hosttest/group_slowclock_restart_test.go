package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// longestPause has leaders pause for two seconds between heartbeats, as among thousands of active groups.
func longestPause(cfg *raftgroup.Config) { slowest(cfg); cfg.SlowClockPause = 20 }

// TestRestartedLeaderDoesNotRenewItsLease: one voter is down and the leader restarts, so an election needs
// the remaining follower. The former leader's pre-votes are not heartbeats. If the follower took
// them for heartbeats, its clock would stay slow, and it would ignore them for ten pauses.
func TestRestartedLeaderDoesNotRenewItsLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 11)
		c.Tune = longestPause
		leader, _ := awaitLeader(c, c.Born(rig.Structure(7), 3, api.Options{}))
		others := but(c, leader)
		others[1].Stop()
		time.Sleep(20 * time.Second) // virtual: the pause grows to its limit
		term := leader.Host.Groups()[0].Term
		leader.Stop()
		leader.Start()
		// Two pauses, an election timeout of up to 2 s, and one more for a split vote.
		c.Wait(8*time.Second, "a leader of a later term", func() bool {
			st := others[0].Host.Groups()[0]
			return st.Term > term && st.Leader != 0
		})
	})
}
