package hosttest_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// allSay has the nodes that are up say that something is not healthy.
func allSay(t *testing.T, c *rig.Cluster, what string) {
	t.Helper()
	for i, n := range c.Nodes {
		if !n.Up() {
			continue
		}
		if why := lacks(t, n, 4*time.Second); !strings.Contains(why, what) {
			t.Errorf("node %d: %q, want %q", i, why, what)
		}
	}
}

func allHealthy(t *testing.T, c *rig.Cluster, patience time.Duration) {
	t.Helper()
	for i, n := range c.Nodes {
		if !n.Up() {
			continue
		}
		if why := lacks(t, n, patience); why != "" {
			t.Errorf("node %d: %s", i, why)
		}
	}
}

// TestUnhealthyWhileOthersRest: one of two replicas of a node does not start again. The other
// follower of its group still rests, and does not know.
func TestUnhealthyWhileOthersRest(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 81)
		c.StartAll()
		s := rig.Structure(2)
		c.Born(rig.Structure(1), 3, api.Options{})
		c.Born(s, 3, api.Options{})
		awaitQuiet(c)
		_, others := leaderOf(c, s)
		bad := others[0]
		bad.Stop()
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.Log = &faultyLog{Log: bad.Log, groups: func(all []wal.GroupState) []wal.GroupState {
				h := all[1].HardState
				all[1].HardState = &raftpb.HardState{Term: new(h.GetTerm()), Vote: new(h.GetVote()), Commit: new(h.GetCommit() + 1000)}
				return all
			}}
		}
		bad.Start()
		for _, after := range []time.Duration{0, 10 * time.Second, 10 * time.Minute} {
			time.Sleep(after)
			allSay(t, c, "1 replicas are")
		}
	})
}

// TestUnhealthyWhileSetAside: a node's log has lost a replica, and the new one has not come yet.
func TestUnhealthyWhileSetAside(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 82)
		tune := func(cfg *raftgroup.Config) { cfg.CompactionTail = 1 }
		c.Tune = tune
		s := c.Born(rig.Structure(1), 3, api.Options{SnapshotEntries: 100})
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		for i := range 5 {
			j.propose("x", 140)
			c.Wait(time.Minute, "commits", func() bool { return j.count() == 140*(i+1) })
		}
		time.Sleep(5 * time.Second)
		bad := c.Nodes[2]
		bad.Stop()
		comes := time.Now().Add(5 * time.Minute)
		c.Tune = func(cfg *raftgroup.Config) {
			tune(cfg)
			st := cfg.Log.Groups()[0]
			cfg.Log = &faultyLog{
				Log: bad.Log, groups: func(all []wal.GroupState) []wal.GroupState { return all[1:] },
				suspects: []wal.Suspect{{Group: st.Group, Meta: st.Meta, Why: "a test says so"}},
			}
			net := &faultyNet{Network: cfg.Network}
			net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
				if time.Now().Before(comes) {
					return nil, errors.New("not yet")
				}
				return net.open(ctx, t, to, req)
			})
			cfg.Network = net
		}
		bad.Start()
		for range 4 {
			allSay(t, c, bad.ID.String())
			time.Sleep(30 * time.Second)
		}
		allHealthy(t, c, time.Hour)
	})
}

// TestUnhealthyOneWay: a follower that its leader cannot reach asks for votes, which is no answer.
func TestUnhealthyOneWay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 75)
		c.Tune = func(cfg *raftgroup.Config) { cfg.QuietAfter = -1 }
		s := c.Born(rig.Structure(1), 3, api.Options{})
		time.Sleep(5 * time.Second)
		for asked := 0; asked < 10; {
			leader, others := awaitLeader(c, s)
			c.Net.Cut(leader.ID, others[0].ID)
			time.Sleep(time.Second) // an answer from before the cut may be on its way
			why := lacks(t, others[1], 3*time.Second)
			if now, _ := leaderOf(c, s); now != leader {
				c.Net.Heal() // another one leads, which reaches everybody
				continue
			}
			if asked++; !strings.Contains(why, others[0].ID.String()) {
				t.Errorf("%q, and the leader does not reach node %s", why, others[0].ID)
			}
			time.Sleep(700 * time.Millisecond)
		}
	})
}

// TestHealthIsNotOld: what was healthy when the wait began is asked again at its end.
func TestHealthIsNotOld(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 76)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ReplaceAfter = time.Hour }
		c.StartAll()
		first, late := rig.Structure(1), rig.Structure(2)
		c.Born(first, 3, api.Options{})
		c.Born(late, 4, api.Options{Voters: 5})
		awaitQuiet(c)
		leader, others := leaderOf(c, first)
		others = others[:2]
		c.Nodes[3].Stop()
		var meanwhile sync.WaitGroup
		defer meanwhile.Wait()
		meanwhile.Go(func() {
			time.Sleep(10 * time.Second)
			c.Net.Cut(leader.ID, others[0].ID)
			time.Sleep(10 * time.Second)
			c.Nodes[3].Start()
		})
		if why := lacks(t, others[1], 2*time.Minute); !strings.Contains(why, first.String()) {
			t.Errorf("%q, and a voter of %s cannot be reached", why, first)
		}
	})
}

// TestHealthyWithoutOneOfFive: five voters, one of whose nodes is away for good, can lose
// another one, and then none.
func TestHealthyWithoutOneOfFive(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 5, 73)
		c.Born(rig.Structure(1), 5, api.Options{Voters: 5})
		awaitQuiet(c)
		c.Nodes[4].Stop()
		allHealthy(t, c, 10*time.Second)
		time.Sleep(5 * time.Minute)
		allHealthy(t, c, 10*time.Second)
		c.Nodes[3].Stop()
		allSay(t, c, "does not answer")
	})
}

// TestHealthyAmidBirths: structures that are born meanwhile are not waited for.
func TestHealthyAmidBirths(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 74)
		c.Net.SetLatency(75 * time.Millisecond)
		c.Born(rig.Structure(1), 3, api.Options{})
		awaitQuiet(c)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			for i := uint64(2); ctx.Err() == nil; i++ {
				time.Sleep(50 * time.Millisecond)
				c.Born(rig.Structure(i), 3, api.Options{})
			}
		}()
		time.Sleep(2 * time.Second)
		allHealthy(t, c, 10*time.Second)
		stop()
		<-done
	})
}

// TestHealthyWithoutAReplica: a node that has lost its disk is not healthy before its
// subscription has a replica again: the next node may be stopped when it is.
func TestHealthyWithoutAReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 75)
		s := c.Born(rig.Structure(1), 3, api.Options{})
		awaitQuiet(c)
		empty := c.Nodes[3]
		for _, n := range c.Nodes[:3] {
			c.Net.Cut(empty.ID, n.ID)
		}
		subscribe(t, empty, api.SubscriptionConfig{Structure: s, Join: true})
		if why := lacks(t, empty, time.Minute); !strings.Contains(why, "waits here for a replica") {
			t.Errorf("without a replica: %q", why)
		}
		c.Net.Heal()
		if why := lacks(t, empty, time.Minute); why != "" {
			t.Errorf("with all that it needs: %s", why)
		}
		if _, here := empty.Host.Group(s); !here {
			t.Error("healthy without a replica")
		}
	})
}

// refuser is a node whose disk is full for new replicas.
type refuser struct{ rig.Handler }

func (r refuser) HandleCall(ctx context.Context, from id.Node, method uint16, req []byte) ([]byte, error) {
	if method == 3 {
		return nil, errors.New("no space left on device")
	}
	return r.Handler.HandleCall(ctx, from, method, req)
}

// TestHealthyWithAllThatCanBeHad: a structure gets no more voters, since a node takes no replicas.
func TestHealthyWithAllThatCanBeHad(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 85)
		c.Wrap = func(n *rig.Node) rig.Handler {
			if n == c.Nodes[2] {
				return refuser{n.Host}
			}
			return n.Host
		}
		c.Born(rig.Structure(1), 1, api.Options{})
		time.Sleep(10 * time.Minute)
		allHealthy(t, c, 2*time.Minute)
	})
}

// TestHealthOfManyFarAway: what the command copycat waits for at a time is enough for
// hundreds of busy groups over an ocean.
func TestHealthOfManyFarAway(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 83)
		c.Tune = func(cfg *raftgroup.Config) { cfg.QuietAfter = -1 } // they are busy
		c.StartAll()
		for i := range uint64(300) {
			c.Born(rig.Structure(i+1), 3, api.Options{})
		}
		c.Net.SetLatency(75 * time.Millisecond)
		time.Sleep(5 * time.Second)
		allHealthy(t, c, 2*time.Second)
	})
}

// TestHealthAtTheEnd: a host closes while it is asked again and again.
func TestHealthAtTheEnd(t *testing.T) {
	long.Only(t)
	t.Parallel()
	c := rig.New(t, 1, 91)
	c.Born(rig.Structure(1), 1, api.Options{})
	n := c.Nodes[0]
	for range 200 {
		h, done := n.Host, make(chan struct{})
		for range 4 {
			go func() {
				for range 20 {
					ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
					_ = h.AwaitHealthy(ctx, false)
					cancel()
				}
				done <- struct{}{}
			}()
		}
		time.Sleep(200 * time.Microsecond)
		n.Stop()
		for range 4 {
			<-done
		}
		n.Start()
	}
	c.StopAll()
}
