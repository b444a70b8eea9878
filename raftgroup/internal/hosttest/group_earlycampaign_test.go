package hosttest_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// refuse has a node see its connection with another one break, and the next one
// be refused a moment later.
func refuse(at, other *rig.Node) {
	at.Host.PeerDown(other.ID)
	time.Sleep(2 * time.Millisecond)
	at.Host.PeerRefused(other.ID)
}

// newestTerm is the newest that any of the nodes knows.
func newestTerm(c *rig.Cluster, nodes ...*rig.Node) (most uint64) {
	for _, n := range nodes {
		for _, g := range n.Host.Groups() {
			most = max(most, g.Term)
		}
	}
	return most
}

// TestLeaderRefusesConnections: where the leader's process is killed, so that
// connections to it are refused, the others elect at once. The shortest election
// time-out is a second.
func TestLeaderRefusesConnections(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for name, k := range map[string]kill{
		"three nodes":                  {nodes: 3, limit: 50 * time.Millisecond},
		"three nodes, one hears late":  {nodes: 3, late: 150 * time.Millisecond, limit: 400 * time.Millisecond},
		"the first to ask hears first": {nodes: 3, late: -10 * time.Millisecond, limit: 50 * time.Millisecond},
		"its last words come late":     {nodes: 3, lastWords: true, limit: 50 * time.Millisecond},
		"one has asked long before":    {nodes: 3, askedBefore: true, limit: 50 * time.Millisecond},
		"five nodes":                   {nodes: 5, late: 20 * time.Millisecond, limit: 400 * time.Millisecond},
		"a quiet group":                {nodes: 3, late: 10 * time.Millisecond, quiet: true, limit: 400 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(8) {
				if took := k.run(t, 300+seed); took > k.limit {
					t.Errorf("seed %d: %v until a commit under another leader, want at most %v", 300+seed, took, k.limit)
				}
			}
		})
	}
}

// kill is a way in which the process of a leader ends.
type kill struct {
	nodes       int
	late        time.Duration // by how much later each follower hears of it than the next; negative: than the one before
	quiet       bool
	lastWords   bool // appends are under way, and arrive behind the refusal
	askedBefore bool // the first follower was cut off from it once, and has asked for votes
	limit       time.Duration
}

// run kills the leader, and returns how long nothing was committed.
func (k kill) run(t *testing.T, seed uint64) (took time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, k.nodes, seed)
		if !k.quiet {
			c.Tune = func(cfg *raftgroup.Config) { cfg.QuietAfter = -1 }
		}
		s := c.Born(rig.Structure(1), k.nodes, api.Options{Voters: uint32(k.nodes)})
		leader, others := awaitLeader(c, s)
		j := subscribe(t, others[0], api.SubscriptionConfig{Structure: s})
		if k.askedBefore {
			c.Net.Cut(leader.ID, others[0].ID)
			time.Sleep(3 * time.Second) // longer than an election time-out
			c.Net.Heal()
		}
		j.sub.Propose() <- []byte("before")
		c.Wait(time.Minute, "the first commit", func() bool { return len(j.all()) == 1 })
		if k.quiet {
			awaitQuiet(c)
		}
		time.Sleep(time.Duration(seed) * 7 * time.Millisecond) // ticks are not always as near
		if k.lastWords {
			c.Net.SetLatency(20 * time.Millisecond)
			subscribe(t, leader, api.SubscriptionConfig{Structure: s}) // its session is an entry
			synctest.Wait()
			c.Net.SetLatency(time.Millisecond)
		}
		leader, others = leaderOf(c, s)
		leader.Crash(seed)
		died := time.Now()
		for i, o := range others {
			wait := max(time.Duration(len(others)-i)*k.late, time.Duration(-i)*k.late)
			time.AfterFunc(wait, func() { refuse(o, leader) })
		}
		j.sub.Propose() <- []byte("after")
		c.Wait(time.Minute, "a commit under another leader", func() bool { return len(j.all()) == 2 })
		took = time.Since(died)
		if k.askedBefore && !leads(others[0], s) {
			t.Errorf("seed %d: the second follower has not waited for its turn, and might have split the vote", seed)
		}
		time.Sleep(time.Minute) // what a refusal had asked for is over
		if got := fmt.Sprint(j.all()); got != "[before after]" {
			t.Errorf("seed %d: %s", seed, got)
		}
	})
	return took
}

// withheld is a network that keeps the messages for one node, until they are let out.
type withheld struct {
	api.Network
	to   atomic.Pointer[id.Node]
	kept chan api.Message
}

func (w *withheld) Send(to id.Node, m api.Message) error {
	if n := w.to.Load(); n == nil || *n != to {
		return w.Network.Send(to, m)
	}
	w.kept <- m
	return nil
}

// TestLastWordsToAQuietFollower: the leader wakes, sends an append, and is killed. That arrives behind the
// refusal: before the tick that wakes the follower, or after it.
func TestLastWordsToAQuietFollower(t *testing.T) {
	t.Parallel()
	for _, late := range []time.Duration{time.Millisecond, 150 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := rig.New(t, 3, 310)
			nets := make(map[id.Node]*withheld)
			c.Tune = func(cfg *raftgroup.Config) {
				nets[cfg.Node] = &withheld{Network: cfg.Network, kept: make(chan api.Message, 16)}
				cfg.Network = nets[cfg.Node]
			}
			s := c.Born(rig.Structure(1), 3, api.Options{})
			leader, others := awaitLeader(c, s)
			j := subscribe(t, leader, api.SubscriptionConfig{Structure: s})
			awaitQuiet(c)
			quiet, net := others[1], nets[leader.ID]
			net.to.Store(&quiet.ID)
			j.sub.Propose() <- []byte("last")
			c.Wait(time.Second, "the commit", func() bool { return j.count() == 1 })
			leader.Crash(310)
			refuse(quiet, leader)
			time.Sleep(late) // virtual time
			for len(net.kept) > 0 {
				quiet.Host.HandleMessage(leader.ID, <-net.kept)
			}
			refuse(others[0], leader)
			c.Wait(400*time.Millisecond, "another leader", func() bool { return leads(others[0], s) || leads(quiet, s) })
		})
	}
}

// TestProposalBehindABrokenConnection: the network refuses what is sent again at once, since it is not to
// dial for some milliseconds. The change does not wait for the time-out of a lost one, which is 2 s.
func TestProposalBehindABrokenConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 312)
		s := c.Born(rig.Structure(1), 3, api.Options{})
		leader, others := awaitLeader(c, s)
		j := subscribe(t, others[0], api.SubscriptionConfig{Structure: s})
		j.sub.Propose() <- []byte("before")
		c.Wait(time.Minute, "the first commit", func() bool { return j.count() == 1 })
		c.Net.Cut(others[0].ID, leader.ID)
		j.sub.Propose() <- []byte("after")
		others[0].Host.PeerDown(leader.ID)
		time.AfterFunc(20*time.Millisecond, c.Net.Heal)
		c.Wait(400*time.Millisecond, "its commit", func() bool { return j.count() == 2 })
	})
}

// TestSubscribeWhileTheLeaderIsDead: nobody knows yet that the leader has died, and the request for a
// session is lost. The next leader gets it at once, and not when the first request is given up.
func TestSubscribeWhileTheLeaderIsDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 330)
		c.Tune = func(cfg *raftgroup.Config) { cfg.QuietAfter = -1 }
		s := c.Born(rig.Structure(1), 3, api.Options{})
		leader, others := awaitLeader(c, s)
		first := subscribe(t, others[0], api.SubscriptionConfig{Structure: s})
		first.sub.Propose() <- []byte("before")
		c.Wait(time.Minute, "the first commit", func() bool { return first.count() == 1 })
		leader.Crash(330)
		time.Sleep(500 * time.Millisecond)
		j := subscribe(t, others[0], api.SubscriptionConfig{Structure: s})
		j.sub.Propose() <- []byte("after")
		awaitLeader(c, s)
		elected := time.Now()
		c.Wait(time.Minute, "its first commit", func() bool { return j.count() == 2 })
		if took := time.Since(elected); took > 200*time.Millisecond {
			t.Errorf("%v from the election to its first commit, want two ticks at most", took)
		}
	})
}

// TestRefusedByMistake: a leader that lives is not deposed because one follower
// cannot connect to it; if none can, another one is elected, once, and nothing is
// lost or repeated.
func TestRefusedByMistake(t *testing.T) {
	t.Parallel()
	for _, followers := range []int{1, 2} {
		t.Run(fmt.Sprint(followers, " of 2"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 3, 320)
				c.Tune = func(cfg *raftgroup.Config) { cfg.QuietAfter = -1 }
				s := c.Born(rig.Structure(1), 3, api.Options{})
				leader, others := awaitLeader(c, s)
				j := subscribe(t, others[1], api.SubscriptionConfig{Structure: s})
				before := newestTerm(c, c.Nodes...)
				sent := 0
				for second := range 9 { // the lead follows the proposals after ten
					if second%3 == 1 {
						for _, o := range others[:followers] {
							go refuse(o, leader)
						}
					}
					for range 20 {
						j.sub.Propose() <- fmt.Append(nil, sent)
						sent++
						time.Sleep(50 * time.Millisecond)
					}
				}
				c.Wait(time.Minute, "all", func() bool { return len(j.all()) == sent })
				for i, line := range j.all() {
					if line != fmt.Sprint(i) {
						t.Fatalf("line %d is %s", i, line)
					}
				}
				if grown := newestTerm(c, c.Nodes...) - before; grown > uint64(followers-1) {
					t.Errorf("%d elections, where %d of 2 followers could not connect to the leader", grown, followers)
				}
			})
		})
	}
}
