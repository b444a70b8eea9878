package hosttest_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// lacks is what a node says that its groups lack, after it has waited for a while; "": nothing.
func lacks(t *testing.T, n *rig.Node, patience time.Duration) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	err := n.Host.AwaitHealthy(ctx, true)
	if err == nil {
		return ""
	}
	var left *raftgroup.UnhealthyError
	if !errors.As(err, &left) || !errors.Is(err, context.DeadlineExceeded) || len(left.Left) == 0 {
		t.Fatalf("%T: %v", err, err)
	}
	return err.Error()
}

// TestAwaitHealthy restarts a node as an operator would: as long as it is away or behind
// nobody is told to go on, whether the groups rest or work.
func TestAwaitHealthy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 71)
		c.Net.SetLatency(5 * time.Millisecond)
		c.StartAll()
		var all []id.Structure
		for i := range uint64(6) {
			all = append(all, rig.Structure(i+1))
			c.Born(all[i], 3, api.Options{})
		}
		busy := all[0]
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: busy})
		j.propose("first", 10)
		for _, n := range c.Nodes {
			if why := lacks(t, n, 5*time.Second); why != "" {
				t.Fatalf("all are there: %s", why)
			}
		}
		awaitQuiet(c)
		for _, n := range c.Nodes {
			if why := lacks(t, n, time.Second); why != "" {
				t.Fatalf("all are there, and rest: %s", why)
			}
			if _, rest := quiet(c); rest != 3*len(all) {
				t.Fatalf("%d replicas rest: to ask has woken the others", rest)
			}
		}
		for _, work := range []bool{false, true} {
			away := c.Nodes[2]
			away.Stop()
			if why := lacks(t, c.Nodes[1], 100*time.Millisecond); why == "" { // nobody has missed it yet
				t.Fatal("healthy without a node")
			}
			if work {
				j.propose("more", 3000)
				c.Wait(time.Minute, "they are committed", func() bool { return j.count() == 3010 })
			}
			for _, n := range c.Nodes[:2] {
				if why := lacks(t, n, 10*time.Second); !strings.Contains(why, away.ID.String()) {
					t.Fatalf("without node %s: %q", away.ID, why)
				}
			}
			g, _ := c.Nodes[0].Host.Group(busy)
			commit := g.Status().Commit
			away.Start()
			for _, n := range []*rig.Node{away, c.Nodes[0]} {
				if why := lacks(t, n, time.Minute); why != "" {
					t.Fatalf("with all nodes: %s", why)
				}
				g, here := away.Host.Group(busy)
				if !here || g.Status().Applied < commit {
					t.Fatalf("healthy, and node %s has %d of %d entries", away.ID, g.Status().Applied, commit)
				}
			}
			awaitQuiet(c)
		}
	})
}

// TestWhatIsUnhealthy: the text says who is missing, also where gossip sees all nodes.
func TestWhatIsUnhealthy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 72)
		s := c.Born(rig.Structure(1), 3, api.Options{})
		awaitLeader(c, s)
		if why := lacks(t, c.Nodes[3], time.Second); why != "" {
			t.Errorf("a node without replicas: %s", why)
		}
		leader, others := leaderOf(c, s)
		others = slices.DeleteFunc(others, func(n *rig.Node) bool { _, here := n.Host.Group(s); return !here })
		c.Net.Cut(leader.ID, others[0].ID)
		if why := lacks(t, others[1], 2*time.Second); !strings.Contains(why, others[0].ID.String()+" does not answer its leader") {
			t.Errorf("with a link that is cut: %q", why)
		}
		c.Net.Heal()
		if why := lacks(t, leader, time.Minute); why != "" {
			t.Errorf("with the link mended: %s", why)
		}
		for _, n := range others {
			n.Stop()
		}
		if why := lacks(t, leader, time.Minute); !strings.Contains(why, "no leader: 1 of 3 voters") {
			t.Errorf("alone: %q", why)
		}
	})
}

// TestWhatIsUnhealthyWhereElectionsAreSlow: the leader waits for a silent voter as long as a call allows, and still names it.
func TestWhatIsUnhealthyWhereElectionsAreSlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 72)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ElectionTicks = 50 }
		s := c.Born(rig.Structure(1), 3, api.Options{})
		awaitLeader(c, s)
		leader, others := leaderOf(c, s)
		c.Net.Cut(leader.ID, others[0].ID)
		if why := lacks(t, others[1], 4*time.Second); !strings.Contains(why, others[0].ID.String()+" does not answer its leader") {
			t.Errorf("with a link that is cut: %q", why)
		}
	})
}
