package raftgroup_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/rig"
	"github.com/copycat-replication/copycat/raftgroup"
)

// TestSlowClocks has groups' clocks go as slowly as among thousands of others, under a
// load that leaves pauses and over a network that loses messages: the leader stays. When
// nobody hears it any more, or it hears nobody, there is another one soon.
func TestSlowClocks(t *testing.T) {
	t.Parallel()
	t.Run("silent", func(t *testing.T) { slowClocks(t, 3, false, 4*time.Second) })
	t.Run("deaf", func(t *testing.T) { slowClocks(t, 3, true, 8*time.Second) })
	t.Run("silent, slowest", func(t *testing.T) { slowClocks(t, 10, false, 7*time.Second) })
	t.Run("deaf, slowest", func(t *testing.T) { slowClocks(t, 10, true, 11*time.Second) })
}

func slowClocks(t *testing.T, pause int, deaf bool, soon time.Duration) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 11)
		c.Tune = func(cfg *raftgroup.Config) { cfg.SlowClockThreshold, cfg.SlowClockPause = 1, pause }
		c.Net.SetLatency(5 * time.Millisecond)
		s := c.Born(rig.Structure(7), 3, raftgroup.Options{})
		var js []*journal
		for _, n := range c.Nodes {
			js = append(js, subscribe(t, n, raftgroup.SubscriptionConfig{Structure: s}))
		}
		status := func(n *rig.Node) raftgroup.GroupStatus {
			g, ok := n.Host.Group(s)
			if !ok {
				return raftgroup.GroupStatus{}
			}
			return g.Status()
		}
		leader := func() (lead *rig.Node) {
			for _, n := range c.Nodes {
				if status(n).IsLeader && (lead == nil || status(lead).Term < status(n).Term) {
					lead = n
				}
			}
			return lead
		}
		c.Wait(10*time.Second, "a leader", func() bool { return leader() != nil })
		first, term, n := leader(), status(leader()).Term, 0
		propose := func() {
			js[n%3].propose(fmt.Sprint("a", n), 1)
			n++
			time.Sleep(700 * time.Millisecond) // virtual
		}
		c.Net.SetLoss(0.02)
		for range 200 {
			propose()
		}
		if now := status(leader()); now.Term != term {
			t.Errorf("the leader of term %d is followed by one of term %d", term, now.Term)
		}
		c.Net.SetLoss(0)
		c.Wait(10*time.Second, "all changes everywhere", func() bool { return js[0].count() == n && js[1].count() == n && js[2].count() == n })

		for _, o := range c.Nodes {
			switch {
			case o == first:
			case deaf:
				c.Net.Cut(o.ID, first.ID)
			default:
				c.Net.Cut(first.ID, o.ID)
			}
		}
		cut := time.Now()
		c.Wait(20*time.Second, "another leader", func() bool { return leader() != first })
		if took := time.Since(cut); took > soon {
			t.Errorf("it took %v until another one led", took)
		}
		c.Net.Heal()
		propose()
		c.Wait(20*time.Second, "all changes everywhere", func() bool { return js[0].count() == n && js[1].count() == n && js[2].count() == n })
		same(t, js...)
	})
}
