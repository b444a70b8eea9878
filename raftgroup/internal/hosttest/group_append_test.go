package hosttest_test

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// TestSlowDiskTakesNoMoreThanItsShareOfMemory: a node whose disk is slower than the network
// comes back, and the leaders of all its groups send it what it lacks. What waits there for
// the disk is bounded for all of them together, and everything arrives in the end.
func TestSlowDiskTakesNoMoreThanItsShareOfMemory(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups, changes, size, limit = 8, 16, 128 << 10, 4 << 20
		c := rig.New(t, 3, 1)
		c.Net.KeepOrder()
		slow := c.Nodes[2]
		var log *faultyLog
		c.Tune = func(cfg *raftgroup.Config) {
			if cfg.Node == slow.ID {
				log = &faultyLog{Log: slow.Log}
				cfg.Log, cfg.MaxUnwritten = log, limit
			}
		}
		c.StartAll()
		var journals []*journal
		for i := range groups {
			s := rig.Structure(uint64(i + 1))
			c.Born(s, 3, api.Options{})
			journals = append(journals, subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s}))
		}
		time.Sleep(5 * time.Second)
		var waiting atomic.Int64
		log.hold(func(u wal.Update) bool {
			for _, e := range u.Entries {
				waiting.Add(int64(len(e.GetData())))
			}
			return true
		})
		for range changes {
			for _, j := range journals {
				j.sub.Propose() <- bytes.Repeat([]byte("x"), size)
			}
		}
		time.Sleep(5 * time.Second)
		if n := waiting.Load(); n < limit || n > 2*limit {
			t.Errorf("%d bytes wait for the disk", n)
		}
		log.release()
		c.Wait(time.Minute, "everything at the slow one", func() bool {
			for _, st := range slow.Host.Groups() {
				if st.Commits != changes {
					return false
				}
			}
			return true
		})
	})
}

// TestFullLogIsNotAskedAgainAndAgain: twenty subscriptions propose a large change each while the disk hangs, and raft
// takes no more than 128 MiB that is not applied. The leader asks it once a tick, not for each subscription
// in each step, and does not warn of it.
func TestFullLogIsNotAskedAgainAndAgain(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const subscriptions, changes, size, seconds = 20, 1, 7 << 20, 5
		c := rig.New(t, 1, 1)
		var log *faultyLog
		refusals := &refusalHandler{}
		c.Tune = func(cfg *raftgroup.Config) {
			log = &faultyLog{Log: c.Nodes[0].Log}
			cfg.Log, cfg.Logger = log, slog.New(refusals)
		}
		s := c.Born(rig.Structure(9), 1, api.Options{})
		var subs []*raftgroup.Subscription
		for range subscriptions {
			sub, err := c.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: s, Provider: func() ([]byte, error) { return nil, nil }})
			if err != nil {
				t.Fatal(err)
			}
			subs = append(subs, sub)
		}
		time.Sleep(5 * time.Second)
		log.hold(func(wal.Update) bool { return true })
		change := make([]byte, size)
		for range changes {
			for _, sub := range subs {
				sub.Propose() <- change
			}
		}
		time.Sleep(seconds * time.Second)
		if n := refusals.all.Load(); n == 0 || n > 10*seconds+1 {
			t.Errorf("raft has refused %d proposals in %d s, want one for each tick of 100 ms", n, seconds)
		}
		if n := refusals.warnings.Load(); n > 0 {
			t.Errorf("%d warnings", n)
		}
		log.release()
		c.Wait(time.Minute, "all changes", func() bool { return c.Nodes[0].Host.Groups()[0].Commits == subscriptions*changes })
	})
}

// refusalHandler counts what raft says of proposals that its log has no room for.
type refusalHandler struct{ all, warnings atomic.Int64 }

func (h *refusalHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h *refusalHandler) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "exceed uncommitted") {
		h.all.Add(1)
		if r.Level >= slog.LevelWarn {
			h.warnings.Add(1)
		}
	}
	return nil
}

func (h *refusalHandler) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h *refusalHandler) WithGroup(string) slog.Handler      { return h }

// TestLeaderWhoseDiskHangs: its followers commit without it, and their subscriptions go on proposing. What
// waits for its disk is bounded for all groups together, and everything arrives in the end.
func TestLeaderWhoseDiskHangs(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for proposer := range 2 { // the leader's node, and another one
		synctest.Test(t, func(t *testing.T) {
			const groups, changes, size, limit = 8, 16, 128 << 10, 2 << 20
			c := rig.New(t, 3, 1)
			c.Net.KeepOrder()
			c.Tune = func(cfg *raftgroup.Config) { cfg.MaxUnwritten = limit }
			log := withFaultyLog(c, c.Nodes[0])
			var journals []*journal
			for i := range groups {
				s := c.Born(rig.Structure(uint64(i+1)), 3, api.Options{})
				j := subscribe(t, c.Nodes[proposer], api.SubscriptionConfig{Structure: s})
				j.propose("first", 1)
				c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
				journals = append(journals, j)
			}
			var waiting atomic.Int64
			log.hold(func(u wal.Update) bool {
				for _, e := range u.Entries {
					waiting.Add(int64(len(e.GetData())))
				}
				return true
			})
			for range changes {
				for _, j := range journals {
					j.sub.Propose() <- bytes.Repeat([]byte("x"), size)
				}
				time.Sleep(time.Second) // the followers keep up
			}
			time.Sleep(40 * time.Second) // some time-outs of the proposers, and less than the leader waits for its disk
			if n := waiting.Load(); n < limit || n > 3*limit {
				t.Errorf("proposer %d: %d bytes wait for the disk", proposer, n)
			}
			log.release()
			for _, j := range journals {
				c.Wait(time.Minute, "all changes", func() bool { return j.count() == 1+changes })
			}
		})
	}
}

// withHungFollower starts three voters. The disk of the last one takes one change, and hangs at the second.
func withHungFollower(t *testing.T) (*rig.Cluster, id.Structure, *journal, *faultyLog) {
	c := rig.New(t, 3, 1)
	slow := c.Nodes[2]
	log := withFaultyLog(c, slow)
	s := c.Born(rig.Structure(9), 3, api.Options{})
	j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
	j.propose("a", 1)
	c.Wait(time.Minute, "a change", func() bool { return slow.Host.Groups()[0].Commits == 1 })
	log.hold(func(wal.Update) bool { return true })
	j.propose("b", 1)
	return c, s, j, log
}

// TestHungDiskWithoutALeader: the leader dies too. The third voter asks for a vote for as long as that lasts.
func TestHungDiskWithoutALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, j, log := withHungFollower(t)
		slow := c.Nodes[2]
		c.Wait(time.Minute, "another", func() bool { return j.count() == 2 })
		c.Nodes[0].Crash(1)
		time.Sleep(10 * time.Minute) // some hundred elections
		if n := waitingResponses(slow.Host, s); n == 0 || n > 64 {
			t.Errorf("%d answers wait", n)
		}
		log.release()
		c.Wait(time.Minute, "all changes", func() bool { return slow.Host.Groups()[0].Commits == 2 })
		awaitLeader(c, s)
	})
}

// TestFollowerWhoseDiskHangs: its leader asks with each heartbeat how far it is. The answers do not pile up.
func TestFollowerWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, j, log := withHungFollower(t)
		slow := c.Nodes[2]
		time.Sleep(time.Minute) // some hundred heartbeats
		if n := waitingResponses(slow.Host, s); n == 0 || n > 64 {
			t.Errorf("%d answers wait", n)
		}
		j.propose("c", 1)
		log.release()
		c.Wait(time.Minute, "all changes", func() bool { return slow.Host.Groups()[0].Commits == 3 })
		c.Wait(time.Minute, "that nothing is counted", func() bool { return runtimeOf(slow.Host).Unwritten() == 0 })
	})
}

// TestOwnChangesBesideForwardedOnes: a follower proposes more than its leader's disk takes, for as long as it
// likes. The subscriptions on the leader's node and on the third one have their turns.
func TestOwnChangesBesideForwardedOnes(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Net.KeepOrder()
		c.Tune = func(cfg *raftgroup.Config) {
			if cfg.Node == c.Nodes[0].ID {
				cfg.Log, cfg.MaxUnwritten = &pacedLog{LogStore: cfg.Log, rate: 256 << 10}, 256<<10
			}
		}
		s := c.Born(rig.Structure(9), 3, api.Options{})
		own, other := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s}), subscribe(t, c.Nodes[1], api.SubscriptionConfig{Structure: s})
		third := subscribe(t, c.Nodes[2], api.SubscriptionConfig{Structure: s})
		for i := range 100 {
			other.sub.Propose() <- bytes.Repeat([]byte("x"), 64<<10)
			if i == 30 {
				own.sub.Propose() <- []byte("own")
				third.sub.Propose() <- []byte("third")
			}
			time.Sleep(100 * time.Millisecond) // 640 KiB a second
		}
		if all := other.all(); !slices.Contains(all, "own") || !slices.Contains(all, "third") {
			t.Errorf("they are not both among %d changes", other.count())
		}
		c.Wait(5*time.Minute, "all changes", func() bool { return own.count() == 102 })
	})
}
