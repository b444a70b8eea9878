package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// TestTooManySessions: a subscription more than a structure may have is told so, waits
// for a place without filling the log with its questions, and gets one.
func TestTooManySessions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1, MaxSessions: 1})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		first.propose("first", 1)
		c.Wait(time.Minute, "a change", func() bool { return first.count() == 1 })
		second := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		second.propose("second", 1)
		c.Wait(time.Minute, "a word of it", func() bool { return second.told(api.ErrTooManySessions) })
		time.Sleep(time.Second) // the status shows that entry too
		g, _ := c.Nodes[0].Host.Group(s)
		before := g.Status().Applied
		time.Sleep(time.Minute)
		if n := g.Status().Applied - before; n > 0 {
			t.Errorf("%d entries in the log of a minute in which nothing happened", n)
		}
		if n := len(second.errors()); n > 1 {
			t.Errorf("told %d times", n)
		}
		close(first.sub.Propose())
		ends(c, first)
		c.Wait(time.Minute, "a place", func() bool { return second.count() == 2 })
	})
}

// TestSubscribeOnAFullDisk: who subscribes on a node whose disk has been full for a while
// hears why nothing comes.
func TestSubscribeOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		var log *faultyLog
		c.Tune = func(cfg *raftgroup.Config) {
			log = &faultyLog{Log: cfg.Log.(*wal.Log)}
			cfg.Log = log
		}
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		log.refuse(wal.ErrDiskFull)
		first.propose("a", 1)
		c.Wait(time.Minute, "it to be noticed", func() bool { return first.told(wal.ErrDiskFull) })
		second := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		time.Sleep(time.Second)
		if !second.told(wal.ErrDiskFull) {
			t.Errorf("told nothing but %v", second.errors())
		}
		log.refuse(nil)
		c.Wait(time.Minute, "the change, when there is room", func() bool { return second.count() == 1 })
	})
}
