package hosttest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// No outage of a voter lasts ReplaceAfter. It is replaced if they keep coming, but not for a few restarts.
func TestVoterInACrashLoop(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, c := range []struct {
		down, up time.Duration
		crashes  int
		replaced bool
	}{
		{down: 45 * time.Second, up: 2 * time.Second, crashes: 4, replaced: true},
		{down: 5 * time.Second, up: 5 * time.Second, crashes: 15, replaced: true},
		{down: 10 * time.Second, up: 10 * time.Second, crashes: 3},
		{down: 25 * time.Second, up: 65 * time.Second, crashes: 4},
	} {
		t.Run(fmt.Sprintf("down %v, up %v", c.down, c.up), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newSpared(t, 0, asItIs)
				defer s.StopAll()
				voter := s.Nodes[1]
				for i := range c.crashes {
					voter.Crash(uint64(i))
					time.Sleep(c.down)
					voter.Start()
					time.Sleep(c.up)
				}
				if s.replaced(voter) != c.replaced {
					t.Errorf("replaced: %t", !c.replaced)
				}
			})
		})
	}
}

func TestLeaderWhoseDiskHangsHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSpared(t, 0, asItIs)
		defer s.StopAll()
		s.log.hold(func(wal.Update) bool { return true })
		defer s.log.release()
		s.first.propose("b", 1)
		s.Wait(8*time.Second, "another leader", func() bool { return leads(s.Nodes[1], s.structure) || leads(s.Nodes[2], s.structure) })
	})
}

// A leader with a very slow disk hands over, and does not get the lead back although the options prefer its
// data center or the changes come from there. If all disks are slow, it stays.
func TestLeaderOnASlowDisk(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, c := range []struct {
		name             string
		slow             int
		preferred, stays bool
	}{{name: "source of the changes", slow: 1}, {name: "preferred", slow: 1, preferred: true}, {name: "all slow", slow: 3, stays: true}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cluster, s := rig.New(t, 0, 1), rig.Structure(9)
				for _, dc := range []string{"dc1", "dc2", "dc3"} {
					cluster.Add(dc)
				}
				var disks []*pacedLog
				cluster.Tune = func(cfg *raftgroup.Config) {
					disks = append(disks, &pacedLog{LogStore: cfg.Log, rate: 1 << 30})
					cfg.Log = disks[len(disks)-1]
				}
				var options api.Options
				if c.preferred {
					options.PreferredDataCenter = "dc1"
				}
				cluster.Born(s, 3, options)
				defer time.Sleep(time.Hour) // for the writes in flight
				defer cluster.StopAll()
				first := cluster.Nodes[0]
				cluster.Wait(time.Minute, "the first node to lead", func() bool { return leads(first, s) })
				j := subscribe(t, first, api.SubscriptionConfig{Structure: s})
				for _, disk := range disks[:c.slow] {
					disk.mu.Lock()
					disk.sync = 1500 * time.Millisecond
					disk.mu.Unlock()
				}
				for i := range 60 {
					j.propose(fmt.Sprint(i), 1)
					time.Sleep(2 * time.Second)
					if i >= 10 && leads(first, s) != c.stays {
						t.Fatalf("after %d changes, the first node leads: %t", i, !c.stays)
					}
				}
			})
		})
	}
}
