package hosttest_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// A large state is overwritten on a leader with much space. A follower's disk holds two snapshots and the usual
// log between them, but not the log of a postponed snapshot. It must not fill, since only a snapshot frees it.
func TestBusyLargeStateOnASmallerFollowerDisk(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const (
		steps = 132
		state = steps * pileStep
	)
	for name, subscribed := range map[string]bool{"without a subscriber": false, "with a subscriber": true} {
		inBubble(t, name, func(t *testing.T) {
			c := rig.New(t, 2, 1)
			c.Tune = func(cfg *raftgroup.Config) {
				cfg.ReclaimBytes = 0 // the default, which the rig turns off
				cfg.BalanceAfter = time.Hour
			}
			s := c.Born(rig.Structure(1), 2, api.Options{Voters: 2})
			leader, follower := leaderAndFollower(c)
			p := openPile(t, leader, s)
			if subscribed {
				openPile(t, follower, s)
			}
			p.overwrite(t, 4<<20, 0, 0)
			p.shrink(t, steps)
			leader.Host.RequestSnapshots()
			c.Wait(time.Minute, "the first snapshot", func() bool { return heldSnapshot(follower) > 0 })
			first := heldSnapshot(follower)
			time.Sleep(5 * time.Second)

			follower.FS.SetCapacity(follower.FS.Used() + int64(follower.Log.Reserve()) + 5*state/2)
			for written := 0; heldSnapshot(follower) == first; written += 1 << 20 {
				if written > 5*state/2 || follower.Host.Groups()[0].DiskFull {
					t.Fatalf("after %d MiB of changes, the follower has no space for the next snapshot", written>>20)
				}
				p.overwrite(t, 1<<20, steps, time.Second)
			}
		})
	}
}

// A follower returns behind the leader's log while large entries keep coming, and catches up all the same.
func TestReturnUnderLoadBehindAShortTail(t *testing.T) {
	long.Only(t)
	t.Parallel()
	inBubble(t, "after a change of the leader", func(t *testing.T) {
		c := rig.New(t, 3, 1)
		s := c.Born(rig.Structure(1), 3, api.Options{SnapshotBytes: 12 << 20})
		leader, away := leaderAndFollower(c)
		third := c.Nodes[slices.IndexFunc(c.Nodes, func(n *rig.Node) bool { return n != leader && n != away })]
		p := openPile(t, third, s)
		p.overwrite(t, 1<<20, 4, time.Second)
		away.Stop()
		p.overwrite(t, 26<<20, 4, 50*time.Millisecond)
		leader.Stop()
		away.Start()
		began := time.Now()
		p.overwrite(t, 14<<20, 4, 50*time.Millisecond) // each write needs the returned node
		t.Log(time.Since(began))
	})
}

// Several large states share a disk that holds two snapshots of each and the usual logs. Their postponed
// snapshots must not count on the same free space.
func TestBusyLargeStatesShareADisk(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const (
		groups = 6
		steps  = 132
		state  = steps * pileStep
	)
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ReclaimBytes = 0 } // the default, which the rig turns off
		n := c.Nodes[0]
		var piles []*pile
		for i := range groups {
			p := openPile(t, n, c.Born(rig.Structure(uint64(i+1)), 1, api.Options{Voters: 1}))
			p.shrink(t, steps)
			piles = append(piles, p)
		}
		n.Host.RequestSnapshots()
		c.Wait(time.Minute, "the first snapshots", func() bool {
			return !slices.ContainsFunc(n.Host.Groups(), func(st api.GroupStatus) bool { return st.Snapshot.Index == 0 })
		})
		capacity := n.FS.Used() + int64(n.Log.Reserve()) + 28*groups*state/10 // without postponing, 2.6 times is enough
		random := rand.NewChaCha8([32]byte{})
		for round := range 5 * state / 2 >> 20 {
			for _, p := range piles {
				change := make([]byte, 1<<20-1024)
				_, _ = random.Read(change) // the cold store would compress zeros
				if err := p.propose(t.Context(), change); err != nil {
					t.Fatalf("round %d: %v", round, err)
				}
				p.shrink(t, steps)
			}
			n.FS.SetCapacity(capacity - int64(n.Log.Stats().ColdBytes)) // the rig keeps the cold store elsewhere
			time.Sleep(800 * time.Millisecond)
			if n.Log.Stats().Refused > 0 {
				t.Fatalf("the disk is full after %d MiB of changes to each state", round)
			}
		}
	})
}
