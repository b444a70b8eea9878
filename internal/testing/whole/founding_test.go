package whole

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// founding returns how the seed starts its cluster, or nil for the usual way.
func (p *plan) founding() func(context.Context, *virtual.Cluster) error {
	if !p.on["founding-faults"] || !p.on["bootstrap-expect"] {
		return nil
	}
	return p.foundAmidFaults
}

// foundAmidFaults starts the nodes in a random order. One is cut off for a while, and one gives its first start up
// and may lose its disk. Exactly one cluster must result.
func (p *plan) foundAmidFaults(ctx context.Context, c *virtual.Cluster) error {
	r := p.rand("founding")
	for i := range c.Len() {
		for other := range i {
			c.Net.SetLatency(virtual.Host(i), virtual.Host(other), p.latency(i, other))
		}
	}
	calm := 15 * second // the faults begin shortly before the nodes have listened for members
	if c.Config(0).Profile == copycat.WAN {
		calm = 35 * second
	}
	var starts errgroup.Group
	isolated, from, lasts := r.IntN(c.Len()), virtual.Between(r, 0, 6*second), virtual.Between(r, 100*ms, 8*second)
	starts.Go(func() error {
		virtual.Sleep(ctx, calm+from)
		defer c.Isolate(isolated)()
		virtual.Sleep(ctx, lasts)
		return nil
	})
	impatient, patience, wiped := r.IntN(p.voters), virtual.Between(r, 0, 8*second), r.IntN(2) == 0
	for i := range c.Len() {
		late := virtual.Between(r, 0, 4*second)
		starts.Go(func() error {
			virtual.Sleep(ctx, late)
			if i == impatient {
				first, giveUp := context.WithTimeout(ctx, calm+patience)
				defer giveUp()
				if err := c.StartContext(first, i); err == nil || first.Err() == nil {
					return err
				}
				if wiped {
					c.Wipe(i)
				}
			}
			return c.StartContext(ctx, i)
		})
	}
	if err := starts.Wait(); err != nil {
		return err
	}
	for i := range c.Len() {
		if first, own := c.Node(0).Status().ClusterID, c.Node(i).Status().ClusterID; own != first {
			return fmt.Errorf("VIOLATION two clusters: n0 is in %s, and n%d in %s", first, i, own)
		}
	}
	return nil
}
