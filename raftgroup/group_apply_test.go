package raftgroup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
)

// TestStoppedReplicaDeliversWhatItHasSettled: a replica stops over an entry, right behind
// a change of a subscription on it. The change is committed, and delivered.
func TestStoppedReplicaDeliversWhatItHasSettled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		s := c.Born(rig.Structure(9), 1, raftgroup.Options{Voters: 1})
		h := c.Nodes[0].Host
		j := subscribe(t, c.Nodes[0], raftgroup.SubscriptionConfig{Structure: s})
		j.propose("a", 1)
		c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
		stand := make(chan struct{})
		h.Occupy(s, stand)
		h.PanicBehind(s)
		j.propose("b", 1)
		synctest.Wait()
		close(stand)
		c.Wait(time.Minute, "the replica to stop", func() bool { return j.told(raftgroup.ErrGroupFailed) })
		time.Sleep(time.Second)
		if j.count() != 2 {
			t.Errorf("delivered %v", j.all())
		}
	})
}
