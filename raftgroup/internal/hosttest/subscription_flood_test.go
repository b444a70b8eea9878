package hosttest_test

import (
	"context"
	"sync"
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

const (
	floodDisk   = 4 << 20 // bytes a second: a window is eight seconds' worth
	floodChange = 32 << 10
)

// flooded is a structure on three nodes, of which the first leads and the others have slow disks.
func flooded(t *testing.T) (*rig.Cluster, id.Structure) {
	c := rig.New(t, 3, 1)
	c.Net.KeepOrder()
	c.Tune = func(cfg *raftgroup.Config) {
		if cfg.Node != c.Nodes[0].ID {
			cfg.Log = &pacedLog{LogStore: cfg.Log, rate: floodDisk}
		}
	}
	return c, c.Born(rig.Structure(9), 3, api.Options{})
}

// flood is a subscription that proposes as fast as it may, until the test ends.
type flood struct {
	sub      *raftgroup.Subscription
	own, all atomic.Int64 // bytes that it has received
}

func newFlood(t *testing.T, n *rig.Node, s id.Structure, mark byte) *flood {
	sub, err := n.Host.Subscribe(api.SubscriptionConfig{Structure: s, Provider: func() ([]byte, error) { return nil, nil }})
	if err != nil {
		t.Fatal(err)
	}
	f, change := &flood{sub: sub}, make([]byte, floodChange)
	change[0] = mark
	var both sync.WaitGroup
	t.Cleanup(both.Wait)
	both.Go(func() {
		for {
			select {
			case sub.Propose() <- change:
			case <-t.Context().Done():
				return
			}
		}
	})
	both.Go(func() {
		for {
			select {
			case p := <-sub.Commits():
				if p == nil {
					_, _ = sub.Consume() // the base is empty
				} else if f.all.Add(int64(len(p))); p[0] == mark {
					f.own.Add(int64(len(p)))
				}
			case <-t.Context().Done():
				return
			}
		}
	})
	return f
}

// TestFloodLeavesRoom: one subscription proposes more than the disks take. They are kept at work, and all else
// that goes through the log does not wait for its whole window, which is longer than their time-outs.
func TestFloodLeavesRoom(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for name, at := range map[string]int{"at the leader": 0, "at a follower": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, s := flooded(t)
				f := newFlood(t, c.Nodes[at], s, 1)
				c.Wait(time.Minute, "the flood", func() bool { return f.all.Load() > floodDisk })
				began, before := time.Now(), f.all.Load()
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				if _, err := c.Nodes[2].Host.Alter(ctx, s, api.OptionsChange{}); err != nil {
					t.Errorf("change of options: %v", err)
				}
				if _, err := readIndex(c.Nodes[0].Host, ctx, s); err != nil {
					t.Errorf("read barrier: %v", err)
				}
				c.Wait(time.Minute, "more of the flood", func() bool { return f.all.Load()-before > 2*floodDisk })
				if took := time.Since(began); took > 2200*time.Millisecond {
					t.Errorf("what the disks take in two seconds took %s", took)
				}
				c.Nodes[0].SetLeaving(true)
				c.Wait(4*time.Second, "another leader", func() bool {
					st, _ := c.Nodes[0].Host.GroupStatus(s)
					return !st.IsLeader
				})
			})
		})
	}
}

// TestFloodsShare: who comes later, and from further away, gets as much.
func TestFloodsShare(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := flooded(t)
		first := newFlood(t, c.Nodes[0], s, 1)
		c.Wait(time.Minute, "the first flood", func() bool { return first.all.Load() > floodDisk })
		second := newFlood(t, c.Nodes[1], s, 2)
		c.Wait(time.Minute, "both floods", func() bool { return first.all.Load() > 6*floodDisk })
		if got := second.own.Load(); got < 3*floodDisk/2 {
			t.Errorf("the second one got %d of %d bytes", got, 5*floodDisk)
		}
	})
}

// TestLargeChangeOnSlowDisks: it takes longer than small ones may before they are taken for lost, and is in the log once.
func TestLargeChangeOnSlowDisks(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 3 * floodDisk
		c, s := flooded(t)
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s, MaxProposal: size})
		j.sub.Propose() <- make([]byte, size)
		c.Wait(time.Minute, "the large change", func() bool { return j.count() == 1 })
		j.propose("small", 1)
		c.Wait(time.Second, "a small one, with no copy of the other before it", func() bool { return j.count() == 2 })
	})
}
