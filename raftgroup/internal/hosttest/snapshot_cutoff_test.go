package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// The leader has no copy. It asks the oldest session, whose node has just been cut off, while another copy is at hand.
// That copy then moves up in the order of candidates, and must not be skipped for a newer session that does not read.
func TestProducerThatIsCutOffIsPassedOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const due = 10
		c := rig.New(t, 3, 1)
		leader, cutOff, other := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: due})
		first := subscribe(t, cutOff, api.SubscriptionConfig{Structure: s})
		first.propose("a", 1)
		c.Wait(time.Minute, "the first session", func() bool { return first.count() == 1 && leads(leader, s) })
		writer := subscribe(t, other, api.SubscriptionConfig{Structure: s})
		writer.propose("b", 1)
		c.Wait(time.Minute, "the second session", func() bool { return writer.count() == 2 })
		paused := newJournal(t)
		paused.gate = make(chan struct{})
		defer close(paused.gate)
		paused.subscribe(other, api.SubscriptionConfig{Structure: s})
		c.Wait(time.Minute, "the third session", func() bool {
			st, _ := leader.Host.GroupStatus(s)
			return st.Sessions == 3
		})

		for _, n := range []*rig.Node{leader, other} {
			c.Net.Cut(n.ID, cutOff.ID)
			c.Net.Cut(cutOff.ID, n.ID)
		}
		writer.propose("c", due)
		c.Wait(10*time.Second, "a snapshot long before the producer's timeout", func() bool {
			st, _ := leader.Host.GroupStatus(s)
			return st.Snapshot.Commits >= due
		})
	})
}

func TestProducerThatHasJustDiedIsPassedOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const due = 10
		c := rig.New(t, 3, 1)
		leader, dying := c.Nodes[0], c.Nodes[1]
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: due})
		first := subscribe(t, dying, api.SubscriptionConfig{Structure: s})
		first.propose("a", 1)
		c.Wait(time.Minute, "the first session", func() bool { return first.count() == 1 && leads(leader, s) })
		writer := subscribe(t, c.Nodes[2], api.SubscriptionConfig{Structure: s})
		writer.propose("b", 1)
		c.Wait(time.Minute, "the second session", func() bool { return writer.count() == 2 })

		dying.Crash(c.Seed)
		writer.propose("c", due)
		c.Wait(10*time.Second, "a snapshot long before the producer's timeout", func() bool {
			st, _ := leader.Host.GroupStatus(s)
			return st.Snapshot.Commits >= due
		})
	})
}
