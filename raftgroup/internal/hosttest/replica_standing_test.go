package hosttest_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestVacateAFullDisk: a disk fills up under the leader of a group, whose replica stands still and
// hears nothing of the next leader. What is asked on its node reaches that one all the same, and
// the node can leave.
func TestVacateAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		s := c.Born(rig.Structure(9), 3, api.Options{})
		full, _ := awaitLeader(c, s)
		j := subscribe(t, full, api.SubscriptionConfig{Structure: s})
		j.propose("before", 1)
		c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
		full.FS.SetCapacity(full.FS.Used())
		time.Sleep(time.Second) // then the log looks again
		j.propose("too much", 1)
		c.Wait(time.Minute, "another leader", func() bool { n, _, ok := leadNode(c, s); return ok && n != full })

		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		change := api.OptionsChange{Options: api.Options{PreferredDataCenter: "dc4"}, Fields: []api.Option{api.OptionPreferredDataCenter}}
		if _, err := full.Host.Alter(ctx, s, change); err != nil {
			t.Errorf("asked where the disk is full: %v", err)
		}
		if err := vacate(t, full, 2*time.Minute); err != nil {
			t.Fatal(err)
		}
		if left := len(full.Log.Groups()); left > 0 {
			t.Errorf("%d logs are left", left)
		}
	})
}

// TestAllMovedDuringAPartition: the node of a subscriber is cut off for so long that its replica
// hardly ever asks any more what became of it, and all voters move to other nodes. When the node is
// back, its subscriber has changes within a minute.
func TestAllMovedDuringAPartition(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 6, 1)
		s := c.Born(rig.Structure(9), 3, api.Options{})
		away, rest := c.Nodes[2], slices.Concat(c.Nodes[:2], c.Nodes[3:])
		j := subscribe(t, away, api.SubscriptionConfig{Structure: s})
		j.propose("before", 1)
		c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
		c.Partition(rest, []*rig.Node{away})
		began := time.Now()
		c.Wait(2*time.Minute, "a voter in its place", func() bool {
			nodes, _ := voterNodes(c, s)
			return len(nodes) == 3 && !slices.Contains(nodes, away)
		})
		for _, n := range c.Nodes[:2] {
			if err := vacate(t, n, time.Minute); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(400*time.Second - time.Since(began)) // it has asked after 320 s, and would again after 620 s
		c.Partition(c.Nodes)
		j.propose("after", 1)
		c.Wait(time.Minute, "a change after the partition", func() bool { return j.count() == 2 })
	})
}
