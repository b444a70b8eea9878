package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// behindALine starts three voters, of which the first one leads. What is sent to one of them takes a line.
func behindALine(t *testing.T, l *slowLine, to int) (*rig.Cluster, api.SubscriptionConfig) {
	c := rig.New(t, 3, 1)
	c.Net.KeepOrder()
	l.to = c.Nodes[to].ID
	c.Tune = func(cfg *raftgroup.Config) { cfg.Network = slowLineNet{cfg.Network, l} }
	s := c.Born(rig.Structure(9), 3, api.Options{})
	if leader, _ := awaitLeader(c, s); leader != c.Nodes[0] {
		t.Fatal("another node leads")
	}
	return c, api.SubscriptionConfig{Structure: s}
}

// TestLargeChangeMeetsAFullQueue: two subscriptions forward one each, and the queue takes one. The other
// goes when there is room, and not when it would have had the time to cross the slowest link.
func TestLargeChangeMeetsAFullQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 4 << 20
		l := &slowLine{rate: 10 * size, limit: size * 3 / 2}
		c, cfg := behindALine(t, l, 0)
		both := []*journal{subscribe(t, c.Nodes[1], cfg), subscribe(t, c.Nodes[1], cfg)}
		c.Wait(time.Minute, "their sessions", func() bool { return c.Nodes[1].Host.Groups()[0].Sessions == 2 })
		for _, j := range both {
			j.sub.Propose() <- make([]byte, size)
		}
		c.Wait(2*time.Second, "both changes", func() bool { return c.Nodes[1].Host.Groups()[0].Commits == 2 })
		if sent := l.carried(); sent > size*5/2 {
			t.Errorf("the link carried %d bytes for %d", sent, 2*size)
		}
	})
}

// TestChangeWaitsInAFullQueue: it takes a minute to cross, and its copies after a time-out find no room. They
// come ever more rarely all the same, or they would take each place that gets free.
func TestChangeWaitsInAFullQueue(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 256 << 10
		l := &slowLine{rate: size / 60, limit: size * 3 / 2}
		c, cfg := behindALine(t, l, 0)
		j := subscribe(t, c.Nodes[1], cfg)
		c.Wait(time.Minute, "its session", func() bool { return c.Nodes[1].Host.Groups()[0].Sessions == 1 })
		j.sub.Propose() <- make([]byte, size)
		c.Wait(2*time.Minute, "the change", func() bool { return j.count() == 1 })
		time.Sleep(2 * time.Minute) // the line runs empty
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.refused > 6 || l.sent > size*3/2 {
			t.Errorf("%d copies were refused, and %d bytes carried for %d", l.refused, l.sent, size)
		}
	})
}

// TestLargeEntryIsNoProbe: a follower comes back, and lacks one large entry. Raft asks how far it is with each
// heartbeat, until that has crossed the link.
func TestLargeEntryIsNoProbe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 2 << 20
		l := &slowLine{rate: size / 4, limit: 8 * size}
		c, cfg := behindALine(t, l, 2)
		behind, j := c.Nodes[2], subscribe(t, c.Nodes[0], cfg)
		j.propose("a", 1)
		c.Wait(time.Minute, "a change", func() bool { return behind.Host.Groups()[0].Commits == 1 })
		behind.Stop()
		j.sub.Propose() <- make([]byte, size)
		time.Sleep(10 * time.Second) // what is on the line is lost
		before := l.carried()
		behind.Start()
		c.Wait(time.Minute, "the large one", func() bool { return behind.Host.Groups()[0].Commits == 2 })
		time.Sleep(time.Minute) // the line runs empty
		if sent := l.carried() - before; sent > size*3/2 {
			t.Errorf("the link carried %d bytes for %d", sent, size)
		}
	})
}
