package whole

import (
	"context"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// runJob starts a non-voting client on a new machine, lets it run the workloads for some seconds, and kills it.
// It never returns, and nobody removes it.
func runJob(ctx context.Context, c *client, _ int) {
	if i, started := startJob(ctx, c); started {
		virtual.Sleep(ctx, virtual.Between(c.r, 100*ms, 8*second))
		virtual.Pick(c.r, c.c.Kill, c.c.Crash)(i)
	}
}

// startJob starts a non-voting client on a new machine, which no fault strikes.
func startJob(ctx context.Context, c *client) (machine int, started bool) {
	i := c.c.Add(func(i int, cfg *copycat.Config) {
		c.configure(i, cfg)
		cfg.NonVoting, cfg.BootstrapExpect = true, 0
		c.configurePorts(c.rand(fmt.Sprint("ports of ", i)), i, cfg)
		for server := range c.voters {
			cfg.PeersToContact = append(cfg.PeersToContact, c.c.Process(server).Node.Status().GossipAddress)
		}
	})
	c.jobs.add(i)
	c.c.Reserve(i)
	c.connect(i)
	if err := c.c.StartContext(ctx, i); err != nil {
		if ctx.Err() == nil && !is(err, copycat.ErrNoCluster) {
			c.fail("join", "%v", err)
		}
		return i, false
	}
	return i, true
}

// serversRun reports whether all machines run, apart from those of the jobs.
func (w *world) serversRun() bool {
	jobs := w.jobs.all()
	for i := range w.c.Len() {
		if !slices.Contains(jobs, i) && !w.c.Process(i).Up() {
			return false
		}
	}
	return true
}
