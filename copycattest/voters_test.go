package copycattest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/value"
)

// A counter is created just as the farthest of three nodes fails. Later its creator is lost, and the other two run.
func TestFarVoterIsCreatedWhenItsNodeReturns(t *testing.T) {
	long.Only(t)
	const creator, near, far = 0, 1, 2
	returns := func(t *testing.T, c *virtual.Cluster) { check(t, c.Start(far)) }
	crashes := func(_ *testing.T, c *virtual.Cluster) { c.Crash(creator) }
	waits := func(d time.Duration) func(*testing.T, *virtual.Cluster) {
		return func(*testing.T, *virtual.Cluster) { time.Sleep(d) }
	}
	alters := func(t *testing.T, c *virtual.Cluster) {
		check(t, c.Node(creator).AlterDataStructure(t.Context(), copycat.NamedID("counter"), copycat.WithPreferredDataCenter("dc2")))
	}
	opens := func(t *testing.T, c *virtual.Cluster) {
		_, err := value.OpenCounter(t.Context(), c.Node(far), "counter")
		check(t, err)
	}
	for name, steps := range map[string][]func(*testing.T, *virtual.Cluster){
		"without a leader":        {waits(30 * time.Second), crashes, returns},
		"with changed options":    {alters, waits(30 * time.Second), crashes, returns},
		"to a leader that asks":   {waits(30 * time.Second), returns, waits(time.Second), crashes},
		"to a subscription there": {waits(30 * time.Second), returns, opens, crashes},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wan := func(_ int, cfg *copycat.Config) { cfg.Profile = copycat.WAN }
			virtual.Run(t, virtual.Options{Nodes: 3, Configure: wan}, func(t *testing.T, c *virtual.Cluster) {
				c.SetLatency(creator, near, 10*time.Millisecond)
				c.SetLatency(creator, far, 45*time.Millisecond)
				c.SetLatency(near, far, 45*time.Millisecond)
				for i := range 3 { // a link that was ever fast counts as local until the peer restarts
					c.Stop(i)
					check(t, c.Start(i))
					time.Sleep(5 * time.Second)
				}
				other, err := value.OpenCounter(t.Context(), c.Node(creator), "other")
				check(t, err)
				for range 15 { // the nodes measure their round trips
					_, err = other.Add(t.Context(), 1)
					check(t, err)
					time.Sleep(time.Second)
				}
				c.Crash(far)
				add(t, c.Node(creator), 1)
				for _, step := range steps {
					step(t, c)
				}
				add(t, c.Node(near), 2)
				if s, _ := c.Node(far).DataStructureStatus(copycat.NamedID("counter")); s.ReplicaID != 3 {
					t.Errorf("the far node has replica %d instead of its first voter", s.ReplicaID)
				}
			})
		})
	}
}

func waitHealthy(cc copycat.CopyCat, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return cc.WaitHealthy(ctx)
}

// Every machine is replaced in turn by one at another address, with WaitHealthy on the new one as the only gate.
func TestReplacementWaitsForItsTakeover(t *testing.T) {
	long.Only(t)
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Options{Nodes: nodes}, func(t *testing.T, c *virtual.Cluster) {
				const counters = 8
				addToAll := func(cc copycat.CopyCat, want int64) {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					for i := range counters {
						counter, err := value.OpenCounter(ctx, cc, fmt.Sprint("counter", i))
						check(t, err)
						if n, err := counter.Add(ctx, 1); err != nil || n != want {
							t.Fatalf("counter %d is at %d: %v", i, n, err)
						}
					}
				}
				addToAll(c.Node(0), 1)
				for old := range nodes {
					c.Wipe(old)
					renewed := c.Add(nil)
					check(t, c.Start(renewed))
					check(t, waitHealthy(c.Node(renewed), 5*time.Minute))
				}
				c.Wipe(nodes)
				addToAll(c.Node(nodes+1), 2)
			})
		})
	}
}

func TestOnlyReplacementsWaitForATakeover(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
		add(t, c.Node(0), 1)
		start := func(nonVoting bool) copycat.CopyCat {
			i := c.Add(func(_ int, cfg *copycat.Config) { cfg.NonVoting = nonVoting })
			check(t, c.Start(i))
			return c.Node(i)
		}
		added := start(false)
		check(t, waitHealthy(added, 3*time.Second))
		check(t, added.Leave(t.Context()))
		c.Wipe(2)
		time.Sleep(15 * time.Second)
		check(t, waitHealthy(start(true), 3*time.Second))
		err := waitHealthy(start(false), 5*time.Second)
		if unhealthy, ok := errors.AsType[*copycat.UnhealthyError](err); !ok || len(unhealthy.Structures) == 0 || !strings.Contains(err.Error(), "does not answer its leader") {
			t.Errorf("the replacement's wait ends with %v", err)
		}
	})
}
