package hosttest_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestFewCopiesOfWhatIsSlow: each sync takes longer than a proposer waits at first. What is in the leader's
// log is not lost, and a session is asked for ever more rarely.
func TestFewCopiesOfWhatIsSlow(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		var disks []*pacedLog
		c.Tune = func(cfg *raftgroup.Config) {
			disks = append(disks, &pacedLog{LogStore: cfg.Log, rate: 1 << 30})
			cfg.Log = disks[len(disks)-1]
		}
		cfg := api.SubscriptionConfig{Structure: c.Born(rig.Structure(7), 3, api.Options{})}
		leader, _ := awaitLeader(c, cfg.Structure)
		j := subscribe(t, leader, cfg)
		entriesFor := func(do func()) uint64 {
			before := leader.Host.Groups()[0].Applied
			do()
			time.Sleep(5 * time.Minute) // virtual: copies are applied too
			return leader.Host.Groups()[0].Applied - before
		}
		entriesFor(func() { j.propose("a", 1) })
		for _, d := range disks {
			d.mu.Lock()
			d.sync = 13 * time.Second
			d.mu.Unlock()
		}
		if n := entriesFor(func() { j.propose("b", 1) }); n != 1 || j.count() != 2 {
			t.Errorf("%d entries for %d more changes", n, j.count()-1)
		}
		if n := entriesFor(func() { subscribe(t, leader, cfg) }); n != 3 { // at 0, 2 and 6 s
			t.Errorf("%d entries for a session", n)
		}
	})
}

// A learner never campaigns, so it sees no other leader between two terms of the same one.
func TestLearnerResendsWhenItsLeaderIsElectedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		s := c.Born(rig.Structure(7), 3, api.Options{})
		leader, _ := awaitLeader(c, s)
		own, learner := newLedger(t).subscribe(leader, s), newLedger(t).subscribe(c.Nodes[3], s)
		if _, err := learner.sub.ProposeAndWait(t.Context(), []byte("first")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)

		// Only the leader has the last entry, and it is needed for a majority, so it wins the next term.
		voters := but(c, leader)[:2]
		voters[0].Stop()
		c.Partition([]*rig.Node{leader}, but(c, leader))
		if err := own.sub.Send(t.Context(), []byte("second")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
		leader.Crash(1)
		c.Partition(c.Nodes)
		leader.Start()
		time.Sleep(50 * time.Millisecond)
		if err := learner.sub.Send(t.Context(), []byte("third")); err != nil {
			t.Fatal(err)
		}
		if again, _ := awaitLeader(c, s); again != leader {
			t.Fatal("another node leads")
		}
		time.Sleep(100 * time.Millisecond)
		if lines := learner.all(); !slices.Contains(lines, "third") {
			t.Errorf("after the election the learner has only %q", lines)
		}
	})
}
