//go:build system

package integration

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

const (
	balancedStructures = 300
	// stillTime covers two load comparisons of every node.
	stillTime = 35 * time.Second
)

// balancedCluster is one data center with default balancing settings.
type balancedCluster struct {
	t       *testing.T
	configs []*copycat.Config
	nodes   []copycat.CopyCat
}

func newBalancedCluster(t *testing.T) *balancedCluster {
	c := &balancedCluster{t: t}
	c.addThree()
	for i := range balancedStructures {
		if err := c.nodes[0].CreateDataStructure(t.Context(), balancedID(i)); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func balancedID(i int) *copycat.ID { return &copycat.ID{1, byte(i >> 8), byte(i)} }

func (c *balancedCluster) addThree() {
	for range 3 {
		cfg := testConfig(c.t, "dc")
		cfg.Profile = copycat.LAN
		if len(c.nodes) > 0 {
			cfg.PeersToContact = []string{c.nodes[0].Status().GossipAddress}
		}
		c.configs, c.nodes = append(c.configs, cfg), append(c.nodes, start(c.t, cfg))
	}
	for _, n := range c.nodes {
		waitStatus(c.t, n, "all nodes alive", func(s copycat.Status) bool { return alive(s) == len(c.nodes) })
	}
}

// metric reads one metric from every node.
func (c *balancedCluster) metric(name string) (values []int, sum int) {
	for _, n := range c.nodes {
		v, err := strconv.Atoi(nodetest.Samples(c.t, n)["copycat_"+name])
		if err != nil {
			c.t.Fatalf("%s: %v", name, err)
		}
		values, sum = append(values, v), sum+v
	}
	return values, sum
}

// skew is the highest value of a metric divided by its mean.
func (c *balancedCluster) skew(name string) float64 {
	values, sum := c.metric(name)
	return float64(slices.Max(values)*len(values)) / float64(sum)
}

func (c *balancedCluster) report(when string) {
	for _, name := range []string{"replicas", "replicas_leading"} {
		values, _ := c.metric(name)
		c.t.Logf("%s: %s %v, at most %.2f times the mean", when, name, values, c.skew(name))
	}
}

func (c *balancedCluster) waitHealthy(n copycat.CopyCat) {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	if err := n.WaitHealthy(ctx); err != nil {
		c.t.Fatal(err)
	}
}

// awaitBalance waits until no node is above 1.3 times the mean, and nothing has moved for stillTime.
func (c *balancedCluster) awaitBalance() (leaders, voters int) {
	c.report("before")
	defer c.report("after")
	began, changed := time.Now(), time.Now()
	for tick := time.Tick(time.Second); time.Since(changed) < stillTime; <-tick {
		_, l := c.metric("balance_leader_moves_total")
		_, v := c.metric("balance_voter_moves_total")
		if voters == 0 && v > 0 {
			c.waitHealthy(c.nodes[0]) // in the middle of the moves
		}
		if l != leaders || v != voters || max(c.skew("replicas"), c.skew("replicas_leading")) > 1.3 {
			leaders, voters, changed = l, v, time.Now()
		}
		if time.Since(began) > 9*time.Minute {
			c.t.Fatalf("not settled after %d leader moves and %d voter moves", leaders, voters)
		}
	}
	c.t.Logf("settled after %s, %d leader moves and %d voter moves", changed.Sub(began).Round(time.Second), leaders, voters)
	return leaders, voters
}

// increment adds 1 every second until stop closes, and checks that each change applies exactly once.
func increment(t *testing.T, sub *copycat.Subscription, stop <-chan struct{}) (slowest time.Duration) {
	for want, tick := uint64(1), time.Tick(time.Second); ; want++ {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		got, err := sub.Propose(ctx, []byte{1})
		cancel()
		if err != nil || got != want {
			t.Errorf("change %d: result %v, error %v", want, got, err)
			return slowest
		}
		slowest = max(slowest, time.Since(began))
		select {
		case <-tick:
		case <-stop:
			return slowest
		}
	}
}

func TestBalanceThreeToSixNodes(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newBalancedCluster(t)
		var writers sync.WaitGroup
		stop, slowest := make(chan struct{}), make([]time.Duration, balancedStructures)
		defer func() {
			close(stop)
			writers.Wait()
			t.Logf("slowest commit: %s", slices.Max(slowest).Round(time.Millisecond))
		}()
		for i := range balancedStructures {
			sub, err := c.nodes[i%3].Subscribe(balancedID(i), new(nodetest.Counter))
			if err != nil {
				t.Fatal(err)
			}
			writers.Go(func() { slowest[i] = increment(t, sub, stop) })
		}
		c.addThree()
		if _, voters := c.awaitBalance(); voters > 2*balancedStructures {
			t.Errorf("%d voter moves, where 450 give an even result", voters)
		}
	})
}

func TestBalanceAfterRollingRestart(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newBalancedCluster(t)
		for i := range c.nodes {
			c.waitHealthy(c.nodes[i])
			c.nodes[i].Shutdown()
			c.nodes = slices.Delete(c.nodes, i, i+1)
			waitStatus(t, c.nodes[0], "new leaders", func(copycat.Status) bool {
				_, leaders := c.metric("replicas_leading")
				return leaders >= balancedStructures
			})
			c.nodes = slices.Insert(c.nodes, i, start(t, c.configs[i]))
			c.waitHealthy(c.nodes[i])
		}
		if leaders, voters := c.awaitBalance(); leaders == 0 || voters > 0 {
			t.Errorf("%d leader moves and %d voter moves, want only the former", leaders, voters)
		}
	})
}
