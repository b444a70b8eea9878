package copycattest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/structures/value"
)

func TestPodBehindNAT(t *testing.T) {
	pod := func(cfg *copycat.Config) {
		if cfg.NodeName == "node 3" {
			cfg.NonVoting, cfg.Hostname = true, ""
		}
	}
	copycattest.Simulate(t, 4, func(t *testing.T, c *copycattest.Simulation) {
		visits, err := value.OpenCounter(t.Context(), c.Node(3), "visits")
		check(t, err)
		for want := int64(1); want <= 3; want++ {
			c.MoveBehindNAT(3) // each time at a new address
			began := time.Now()
			if got, err := visits.Add(t.Context(), 1); err != nil || got != want || time.Since(began) > 3*time.Second {
				t.Errorf("after %v, visit %d counts as %d: %v", time.Since(began), want, got, err)
			}
			time.Sleep(3 * time.Second)
		}
		isListed := func(n copycat.NodeStatus) bool { return n.DialsOut && n.Alive && n.CopyCatAddress == "" }
		if s := c.Node(3).Status(); !s.DialsOut || s.CopyCatAddress != "" || !slices.ContainsFunc(c.Node(0).Status().Nodes, isListed) {
			t.Errorf("the pod has the address %q, and node 0 lists %+v", s.CopyCatAddress, c.Node(0).Status().Nodes)
		}
	}, pod)
}
