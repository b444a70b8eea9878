package copycatprom

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

func TestDiskMetrics(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		expectSpace := func(free, size int64) {
			t.Helper()
			time.Sleep(2 * time.Second)
			began := time.Now()
			got := scrape(t, c.Node(0))
			if waited := time.Since(began); waited > 0 {
				t.Errorf("the scrape waited for %s", waited)
			}
			if gotFree, present := got["disk_free_bytes"]; present != (size > 0) || gotFree != float64(free) || got["disk_size_bytes"] != float64(size) {
				t.Errorf("%v of %v bytes are free (present: %t), want %d of %d", gotFree, got["disk_size_bytes"], present, free, size)
			}
		}
		time.Sleep(time.Minute) // the node ends its first writes
		expectSpace(0, 0)       // this disk has no size

		const size = 8 << 30
		c.Disk(0).SetCapacity(size)
		free := size - c.Disk(0).Used()
		expectSpace(free, size)

		recovery := time.Now().Add(time.Minute)
		c.SetDiskFault(0, func(memfs.Op, string, int64, int64) error {
			time.Sleep(time.Until(recovery))
			return nil
		})
		c.Disk(0).SetCapacity(1)
		expectSpace(free, size)
		time.Sleep(time.Until(recovery))
		expectSpace(0, 1)
	})
}

func TestLeaderChanges(t *testing.T) {
	t.Parallel()
	const nodes, structures = 3, 6
	virtual.Run(t, virtual.Options{Nodes: nodes}, func(t *testing.T, c *virtual.Cluster) {
		changes := func(node int) float64 { return scrape(t, c.Node(node))["leader_changes_total"] }
		before := changes(0)
		for range structures {
			_, err := c.Node(0).AllocateNewDataStructure()
			check(t, err)
		}
		check(t, c.Node(0).WaitHealthy(t.Context()))
		if got := changes(0); got != before {
			t.Errorf("the first leaders of new structures count as %v changes", got-before)
		}

		time.Sleep(time.Minute) // the structures quiesce
		var total float64
		for node := range nodes {
			observer := (node + 1) % nodes
			before, led := changes(observer), scrape(t, c.Node(node))["replicas_leading"]
			c.Stop(node)
			time.Sleep(10 * time.Second)
			check(t, c.Start(node))
			check(t, c.Node(node).WaitHealthy(t.Context()))
			time.Sleep(time.Minute)
			seen := changes(observer) - before
			if seen < led {
				t.Errorf("node %d led %v groups, and its restart counts as %v changes", node, led, seen)
			}
			total += seen
		}
		// The alert CopyCatLeadersKeepChanging relies on the upper bound.
		if perGroup := total / (structures + 1); perGroup < 1 || perGroup > 2*nodes {
			t.Errorf("a rolling restart counts as %v changes for each group, want 1 to %d", perGroup, 2*nodes)
		}
	})
}
