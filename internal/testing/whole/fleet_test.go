package whole

import (
	"context"
	"flag"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var fleetSeeds = flag.Uint64("whole.fleets", 1, "the number of seeds of TestFleets")

// fleetPods is more than the number from which a group quiesces early.
const fleetPods = 8

// fleetOperations are costly, so newPlan draws none of them.
var fleetOperations = map[string]operation{"scale": scale, "stop-pods": stopPod}

// TestFleets has three storage nodes and a fleet of NonVoting pods. Every pod runs every workload, so a seed has few.
func TestFleets(t *testing.T) {
	long.Only(t)
	liveSeeds(t, *fleetSeeds, func(t *testing.T, seed uint64) {
		p := fixedPlan(seed, 3, 30*second, "fleet", "scale")
		p.gap, p.ports = virtual.Pick(p.rand("gap"), 8*second, 20*second), drawPorts(p.rand("ports"))
		p.choose(0.15, []string{"map", "expiry", "lock", "election", "group", "queue", "value"})
		p.choose(0.4, []string{"wan", "cluster-key", "fast-failover", "reopen", "read-delay"})
		p.choose(0.2, []string{"alter", "move-leader", "drain", "jobs", "snapshot"})
		p.choose(0.25, []string{"isolate", "link", "split", "one-way", "reset", "packet-loss", "restart", "kill", "crash", "leave"})
		p.force(p.rand("nat").IntN(2) == 0, "dial-out", "new-router-address")
		p.force(true, strings.FieldsFunc(*with, isComma)...)
		p.force(false, strings.FieldsFunc(*without, isComma)...)
		run(t, p)
	})
}

// scale adds a few pods, and has them leave at the same time.
func scale(ctx context.Context, c *client, _ int) {
	var added []int
	for range 3 {
		if i, started := startJob(ctx, c); started {
			added = append(added, i)
		}
	}
	virtual.Sleep(ctx, virtual.Between(c.r, second, 6*second))
	leaving, cancel := context.WithTimeout(c.t.Context(), c.length+2*time.Minute) // it outlasts the faults
	defer cancel()
	var leaves sync.WaitGroup
	for _, i := range added {
		leaves.Go(func() {
			c.c.Note("node %d begins to leave", i)
			if err := c.c.Node(i).Leave(leaving); err != nil {
				c.fail("leave of a pod", "node %d: %v", i, err)
			}
			c.c.Kill(i)
		})
	}
	leaves.Wait()
}
