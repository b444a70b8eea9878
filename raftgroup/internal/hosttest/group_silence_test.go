package hosttest_test

import (
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// distantGroup is a group whose voters are about 60 ms apart, with a subscriber on the last follower.
type distantGroup struct {
	*rig.Cluster
	leader  *rig.Node
	others  []*rig.Node
	journal *journal
	term    uint64
}

// withDistantGroup runs a test on several seeds.
func withDistantGroup(t *testing.T, voters int, tune func(*raftgroup.Config), test func(*testing.T, *distantGroup)) {
	cryptotest.SetGlobalRandom(t, 1) // raft's election jitter
	for seed := range uint64(4) {
		synctest.Test(t, func(t *testing.T) {
			g := &distantGroup{Cluster: rig.New(t, voters, 700+seed)}
			g.Tune = func(cfg *raftgroup.Config) {
				cfg.RTT = func(id.Node) (time.Duration, bool) { return 60 * time.Millisecond, true }
				cfg.Distant = func(id.Node) bool { return true }
				tune(cfg)
			}
			s := g.Born(rig.Structure(1), voters, api.Options{Voters: uint32(voters)})
			g.Net.KeepOrder()
			g.Net.SetLatency(20 * time.Millisecond)
			g.leader, g.others = awaitLeader(g.Cluster, s)
			g.journal = subscribe(t, g.others[len(g.others)-1], api.SubscriptionConfig{Structure: s})
			g.commitWithin(time.Minute)
			time.Sleep(8*time.Second + time.Duration(seed)*23*time.Millisecond) // virtual time
			g.term = newestTerm(g.Cluster, g.Nodes...)
			test(t, g)
		})
	}
}

func stayActive(cfg *raftgroup.Config) { cfg.QuietAfter = -1 }

func (g *distantGroup) commitWithin(limit time.Duration) {
	g.T.Helper()
	before := g.journal.count()
	g.journal.sub.Propose() <- []byte("change")
	g.Wait(limit, "a commit", func() bool { return g.journal.count() > before })
}

func (g *distantGroup) cutLeaderFrom(nodes ...*rig.Node) {
	for _, n := range nodes {
		g.Net.Cut(g.leader.ID, n.ID)
		g.Net.Cut(n.ID, g.leader.ID)
	}
}

func (g *distantGroup) wantElections(want uint64) {
	g.T.Helper()
	if got := newestTerm(g.Cluster, g.Nodes...) - g.term; got != want {
		g.T.Errorf("%d elections, want %d", got, want)
	}
}

// suspectByMistake stalls the link to one follower after the other.
func (g *distantGroup) suspectByMistake() {
	for _, n := range g.others {
		follows := func() bool { return n.Host.Groups()[0].LeaderNode == g.leader.ID }
		g.cutLeaderFrom(n)
		g.Wait(800*time.Millisecond, "the suspicion", func() bool { return !follows() })
		g.Net.Heal()
		g.Wait(300*time.Millisecond, "its end", follows)
		time.Sleep(time.Second)
	}
	time.Sleep(time.Minute) // the stalls are forgotten
	g.wantElections(0)
}

func TestSilentDistantLeader(t *testing.T) {
	long.Medium(t)
	for name, c := range map[string]struct {
		voters int
		tune   func(*raftgroup.Config)
		limit  time.Duration
	}{
		"three voters": {3, stayActive, 1100 * time.Millisecond},
		"five voters":  {5, stayActive, 1100 * time.Millisecond},
		"slow clocks":  {3, func(cfg *raftgroup.Config) { cfg.QuietAfter, cfg.SlowClockThreshold, cfg.SlowClockPause = -1, 1, 20 }, 1100 * time.Millisecond},
		"quiesced":     {3, func(*raftgroup.Config) {}, 1700 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			withDistantGroup(t, c.voters, c.tune, func(_ *testing.T, g *distantGroup) {
				g.cutLeaderFrom(g.others...)
				g.commitWithin(c.limit)
				g.wantElections(1)
			})
		})
	}
}

// A mistake costs neither an election nor the fast reaction to a later fault in the same term.
func TestSuspectedByMistake(t *testing.T) {
	long.Only(t)
	for _, killed := range []bool{false, true} {
		withDistantGroup(t, 3, stayActive, func(t *testing.T, g *distantGroup) {
			g.suspectByMistake()
			g.cutLeaderFrom(g.others...)
			limit := 1100 * time.Millisecond
			if killed {
				limit = 500 * time.Millisecond
				for _, n := range g.others {
					refuse(n, g.leader)
				}
			}
			g.commitWithin(limit)
		})
	}
}

func TestQuiescedGroupFailsOverAfterAMistake(t *testing.T) {
	long.Medium(t)
	withDistantGroup(t, 3, func(cfg *raftgroup.Config) { cfg.QuietAfter = 30 * time.Second }, func(_ *testing.T, g *distantGroup) {
		g.suspectByMistake()
		awaitQuiet(g.Cluster)
		g.cutLeaderFrom(g.others...)
		for _, n := range g.others {
			refuse(n, g.leader)
		}
		g.Wait(600*time.Millisecond, "a new leader", func() bool {
			return slices.ContainsFunc(g.others, func(n *rig.Node) bool { return leads(n, rig.Structure(1)) })
		})
	})
}

func TestShortStallsKeepTheLeader(t *testing.T) {
	withDistantGroup(t, 3, stayActive, func(_ *testing.T, g *distantGroup) {
		for _, stall := range []time.Duration{300, 300, 400, 500} { // the limit grows with them
			g.cutLeaderFrom(g.others...)
			time.Sleep(stall * time.Millisecond)
			g.Net.Heal()
			time.Sleep(2 * time.Second)
		}
		g.wantElections(0)
	})
}

func TestSuspicionWakesNoQuiescedGroup(t *testing.T) {
	withDistantGroup(t, 3, func(*raftgroup.Config) {}, func(t *testing.T, g *distantGroup) {
		awaitQuiet(g.Cluster)
		g.cutLeaderFrom(g.others...)
		time.Sleep(700 * time.Millisecond)
		g.Net.Heal()
		time.Sleep(time.Second)
		if all, q := quiet(g.Cluster); q != all {
			t.Errorf("%d of %d replicas are quiesced", q, all)
		}
	})
}

// The second follower is already campaigning when the first suspects the leader, so their pre-votes cross.
func TestCrossingPreVotesElectOnce(t *testing.T) {
	withDistantGroup(t, 3, stayActive, func(_ *testing.T, g *distantGroup) {
		g.cutLeaderFrom(g.others[1])
		time.Sleep(700 * time.Millisecond)
		g.cutLeaderFrom(g.others[0])
		g.Wait(time.Second, "a new leader", func() bool {
			return slices.ContainsFunc(g.others, func(n *rig.Node) bool { return leads(n, rig.Structure(1)) })
		})
		g.wantElections(1)
	})
}
