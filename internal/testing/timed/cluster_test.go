//go:build system

package timed_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const year = 365 * 24 * time.Hour

// cluster has five hosts in virtual time. The first three run, and vote in one structure.
type cluster struct {
	*rig.Cluster
	t         *testing.T
	structure id.Structure
	skew      [5]atomic.Int64
	old       [5]atomic.Bool // the node advertises the feature level before this build's
	unknown   [5]atomic.Bool // gossip has no level for the node
}

func run(t *testing.T, test func(*testing.T, *cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Cluster: rig.New(t, 5, 1), t: t}
		c.Net.KeepOrder()
		c.Tune = func(cfg *raftgroup.Config) {
			skew := &c.skew[c.index(cfg.Node)]
			cfg.Wall = func() time.Time { return time.Now().Add(time.Duration(skew.Load())) }
			cfg.FeatureLevel = func(node id.Node) (uint32, bool) {
				switch i := c.index(node); {
				case c.unknown[i].Load():
					return 0, false
				case c.old[i].Load():
					return raftgroup.FeatureLevel - 1, true
				}
				return raftgroup.FeatureLevel, true
			}
		}
		c.startVoters()
		c.structure = c.Born(rig.Structure(9), 3, api.Options{SnapshotEntries: 20})
		test(t, c)
	})
}

func (c *cluster) startVoters() {
	for _, n := range c.Nodes[:3] {
		n.Start()
	}
}

func (c *cluster) index(node id.Node) int {
	return slices.IndexFunc(c.Nodes, func(n *rig.Node) bool { return n.ID == node })
}

func (c *cluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	c.t.Cleanup(cancel)
	return ctx
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) status(node int) api.GroupStatus {
	st, _ := c.Nodes[node].Host.GroupStatus(c.structure)
	return st
}

// roles returns the leader and the two other voters.
func (c *cluster) roles() (leader, a, b int) {
	c.t.Helper()
	c.Wait(time.Minute, "a leader", func() bool {
		leader = slices.IndexFunc(c.Nodes, func(n *rig.Node) bool { return n.Up() && c.status(c.index(n.ID)).IsLeader })
		return leader >= 0
	})
	return leader, (leader + 1) % 3, (leader + 2) % 3
}

func (c *cluster) isolate(node int) {
	for _, other := range c.Nodes {
		c.Net.Cut(c.Nodes[node].ID, other.ID)
		c.Net.Cut(other.ID, c.Nodes[node].ID)
	}
}

func (c *cluster) isQuiesced() bool {
	for _, n := range c.Nodes[:3] {
		for st := range n.Host.Statuses() {
			if !st.Quiet {
				return false
			}
		}
	}
	return true
}

// client is a subscribed machine.
type client struct {
	*raftgroup.Subscription
	*timed.Machine
	c *cluster
}

func (c *cluster) subscribe(node int, ttl time.Duration) client {
	c.t.Helper()
	m := &timed.Machine{}
	sub, err := c.Nodes[node].Host.Subscribe(api.SubscriptionConfig{Structure: c.structure, Machine: m, SessionTTL: ttl, Join: true})
	c.must(err)
	c.t.Cleanup(func() {
		if v := m.State().Violation; v != "" {
			c.t.Errorf("node %d: %s", node, v)
		}
	})
	return client{sub, m, c}
}

func (k client) after(d time.Duration) api.Commit {
	k.c.t.Helper()
	result, err := k.ProposeAndWait(k.c.ctx(), timed.After(d))
	k.c.must(err)
	return result.(api.Commit)
}

func (k client) session() *raftgroup.Session {
	k.c.t.Helper()
	s, err := k.Session(k.c.ctx())
	k.c.must(err)
	return s
}

func (k client) read() timed.State {
	k.c.t.Helper()
	k.c.must(k.ReadBarrier(k.c.ctx()))
	return k.State()
}

// timerTakes sets a timer and checks when it fires.
func (k client) timerTakes(d time.Duration) {
	k.c.t.Helper()
	fired := k.State().Fired
	began := time.Now()
	k.after(d)
	k.c.Wait(d+d/100+120*time.Millisecond, "the timer", func() bool { return k.State().Fired > fired })
	if took := time.Since(began); took < d-10*time.Millisecond {
		k.c.t.Errorf("a timer of %s fired after %s", d, took)
	}
}
