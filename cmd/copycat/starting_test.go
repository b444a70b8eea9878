package main

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// startInBackground starts a node and gives it some seconds. The result of the start arrives on the channel.
func (c console) startInBackground(ctx context.Context, node int) <-chan error {
	started := make(chan error, 1)
	go func() { started <- c.StartContext(ctx, node) }()
	time.Sleep(8 * time.Second)
	return started
}

func TestStatusAndWaitWhileFounding(t *testing.T) {
	long.Medium(t)
	virtual.RunEmpty(t, func(t *testing.T, cluster *virtual.Cluster) {
		c := console{T: t, Cluster: cluster}
		for range 3 {
			c.Add(func(_ int, cfg *copycat.Config) { cfg.BootstrapExpect = 3 })
		}
		first, second := c.startInBackground(t.Context(), 0), c.startInBackground(t.Context(), 1)
		waitsFor := "is starting: it has no cluster yet, and waits for " + virtual.Host(2)
		c.expect(1, waitsFor, "status")
		c.expect(1, waitsFor, "create", "map", "orders")
		if printed := c.expect(1, waitsFor, "wait", "-timeout", "20s"); strings.Count(printed, "\n") != 1 {
			t.Errorf("wait repeats itself:\n%s", printed)
		}
		third := make(chan error, 1)
		time.AfterFunc(5*time.Second, func() { third <- c.Start(2) })
		c.expect(0, "healthy", "wait")
		for _, started := range []<-chan error{first, second, third} {
			noError(t, <-started)
		}
		if printed := c.expect(0, "node_id", "status", "-json"); strings.Contains(printed, `"starting"`) {
			t.Errorf("a node that has started: %s", printed)
		}
	})
}

func TestStatusWhileJoining(t *testing.T) {
	simulate(t, "a", func(c console) {
		joiner := c.Add(nil)
		c.Shutdown(0)
		started := c.startInBackground(c.Context(), joiner)
		c.on(joiner).expect(1, "among its peers, for up to 30s: "+virtual.Host(0), "status")
		if <-started == nil {
			c.Error("the node has started without a cluster")
		}
	})
}

func TestStatusAndWaitWhileAwaitingTheOtherSite(t *testing.T) {
	long.Medium(t)
	simulate(t, "a a a b", func(c console) {
		c.expect(0, "", "primary", "-set", "a")
		c.healthy()
		for i := range c.Len() {
			c.Crash(i)
		}
		c.Config(0).AwaitOtherSite = time.Minute
		started := c.startInBackground(c.Context(), 0)
		const waitsFor = "it waits to learn whether the other data center has taken over"
		c.expect(0, waitsFor, "status")
		c.expect(0, `"starting": "`+waitsFor, "status", "-json")
		c.expect(1, waitsFor, "wait", "-timeout", "10s")
		noError(c, <-started)
		if printed := c.expect(0, "health", "status"); strings.Contains(printed, waitsFor) {
			c.Errorf("a node that has started:\n%s", printed)
		}
	})
}

func TestWaitOnTheStandbyEndsOrSaysWhy(t *testing.T) {
	long.Medium(t)
	simulate(t, "a a a b b", func(c console) {
		const standby, neighbor = 3, 4
		c.expect(0, "", "primary", "-set", "a")
		c.healthy()
		c.expect(0, "", "drain", "-dc", "b", "DIR")
		c.expect(0, "", "create", "map", "orders")
		time.Sleep(30 * time.Second)
		c.on(standby).expect(0, "healthy", "wait", "-timeout", "20s")

		// Beside a node that is not drained, the site is to get copies again. That node has no space for them.
		c.on(neighbor).expect(0, "", "undrain")
		isDrained := func(n copycat.NodeStatus) bool { return n.NodeID == c.nodeID(neighbor) && n.Drained }
		for deadline := time.Now().Add(time.Minute); slices.ContainsFunc(c.Node(standby).Status().Nodes, isDrained); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(deadline) {
				c.Fatal("gossip has not told the standby that its neighbor is undrained")
			}
		}
		c.healthy()
		c.FillDisk(neighbor, 0)
		c.expect(0, "", "create", "map", "invoices")
		c.on(standby).expect(1, "this data center has no copy of", "wait", "-timeout", "20s")
	})
}
