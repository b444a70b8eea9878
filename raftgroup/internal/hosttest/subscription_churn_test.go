package hosttest_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestOnlyShortSubscriptions: each subscription proposes a little and ends, as that of a request handler
// does, and none stays. Snapshots are made all the same, or each would replay more than the one before.
func TestOnlyShortSubscriptions(t *testing.T) {
	t.Parallel()
	for node := range 2 { // the leader's, and another one
		synctest.Test(t, func(t *testing.T) {
			c := rig.New(t, 3, 1)
			const due, rounds, each = 20, 30, 3
			s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: due})
			n := c.Nodes[node]
			for i := range rounds {
				j := subscribe(t, n, api.SubscriptionConfig{Structure: s})
				j.propose(fmt.Sprint("round", i), each)
				close(j.sub.Propose())
				ends(c, j)
				if got := j.count(); got != (i+1)*each || len(j.errors()) > 0 {
					t.Fatalf("round %d: %d changes, errors %v", i, got, j.errors())
				}
			}
			c.Wait(time.Minute, "a snapshot of nearly all", func() bool { return n.Host.Groups()[0].Snapshot.Commits > rounds*each-2*due })
		})
	}
}

// TestOnlyShortProcesses: the only subscriber is a job with a new node each time, which takes seconds to
// catch up and to make a snapshot, proposes, unsubscribes, and is gone. Those that stay get its snapshot before that.
func TestOnlyShortProcesses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		const due, rounds = 100, 3
		s := c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: due})
		c.Net.SetLatency(20 * time.Millisecond)
		for i := range rounds {
			n, j := c.Add("dc1"), newJournal(t)
			n.Start()
			j.gate = make(chan struct{})
			slow := func() ([]byte, error) { time.Sleep(5 * time.Second); return j.provide() } // a large state
			j.subscribe(n, api.SubscriptionConfig{Structure: s, Join: true, Provider: slow})
			j.propose(fmt.Sprint("round", i), due)
			close(j.sub.Propose())
			time.Sleep(10 * time.Second) // its consumer is behind for so long
			close(j.gate)
			<-j.done
			n.Stop()
			c.Wait(time.Minute, "its snapshot on a voter", func() bool { return c.Nodes[1].Host.Groups()[0].Snapshot.Commits == uint64(i+1)*due })
		}
	})
}

// TestMakerThatNeverComes: the only subscription is unsubscribed, and not read any more. It is not waited for
// for good, nor asked again and again.
func TestMakerThatNeverComes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		const due = 100 // more than a commit channel holds
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: due})
		j := newJournal(t)
		j.gate = make(chan struct{})
		j.subscribe(c.Nodes[0], api.SubscriptionConfig{Structure: s})
		j.propose("a", due)
		close(j.sub.Propose())
		c.Wait(time.Minute, "the end of its session", func() bool {
			g := c.Nodes[0].Host.Groups()[0]
			return g.Commits == due && g.Sessions == 0
		})
		close(j.gate)
		ends(c, j)
	})
}

// TestGrowthBesideLearnersThatComeAndGo: there is always a learner whose node has just gone. The group waits
// for such a one before it places another, but not for all of them in turn.
func TestGrowthBesideLearnersThatComeAndGo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{})
		group := func() api.GroupStatus { return c.Nodes[0].Host.Groups()[0] }
		for i := 0; len(group().Voters) < 3; i++ {
			if i == 10 {
				t.Fatalf("voters %v: %s", group().Voters, group().Waits)
			}
			n := c.Add("dc1")
			n.Start()
			if err := n.Host.Join(s, c.Nodes[0].ID); err != nil {
				t.Fatal(err)
			}
			c.Wait(time.Minute, "a learner", func() bool { return slices.Contains(slices.Collect(maps.Values(group().Learners)), n.ID) })
			n.Stop()
			if i == 0 {
				c.Wait(time.Minute, "that the leader misses it", func() bool { return len(group().Missing) > 0 })
				c.Add("dc2").Start()
				c.Add("dc3").Start()
			}
			time.Sleep(30 * time.Second) // half of ReplaceAfter
		}
	})
}

// TestManyLearnersLeaveAtOnce: a fleet of subscribers is stopped, and each has some seconds to leave.
func TestManyLearnersLeaveAtOnce(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const fleet = 30
		c := rig.New(t, 1+fleet, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
		learners := func() int { return len(c.Nodes[0].Host.Groups()[0].Learners) }
		for _, n := range c.Nodes[1:] {
			if err := n.Host.Join(s, c.Nodes[0].ID); err != nil {
				t.Fatal(err)
			}
		}
		c.Wait(2*time.Minute, "all of them", func() bool { return learners() == fleet })
		for _, n := range c.Nodes[1:] {
			n.SetLeaving(true)
		}
		c.Wait(2*time.Second, "none of them", func() bool { return learners() == 0 })
	})
}

// TestMakerThatHasFailed: a subscription that ends is not kept for a snapshot which it has failed to make.
func TestMakerThatHasFailed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		const due = 10
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: due})
		j := newJournal(t)
		failing := func() ([]byte, error) {
			if j.count() > 0 {
				return nil, errors.New("not today")
			}
			return j.provide()
		}
		j.subscribe(c.Nodes[0], api.SubscriptionConfig{Structure: s, Provider: failing})
		j.propose("a", due)
		close(j.sub.Propose())
		c.Wait(5*time.Second, "the end of its session", func() bool {
			g := c.Nodes[0].Host.Groups()[0]
			return g.Commits == due && g.Sessions == 0
		})
		ends(c, j)
	})
}
