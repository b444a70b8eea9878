//go:build system

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// A node behind a NAT that forwards nothing to it can dial, but cannot be dialed. It used to advise a restore.
func TestNodeThatCannotBeDialedNamesItsAddress(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		misconfigure func(*copycat.Config)
		kind         copycat.ConditionKind
		address      string
	}{
		"both ports":      {func(cfg *copycat.Config) { cfg.AdvertiseCopyCatPort, cfg.AdvertiseGossipPort = 443, 444 }, copycat.ConditionAddressUnreachable, ":443"},
		"the main port":   {func(cfg *copycat.Config) { cfg.AdvertiseCopyCatPort = 443 }, copycat.ConditionAddressUnreachable, ":443"},
		"the gossip port": {func(cfg *copycat.Config) { cfg.AdvertiseGossipPort = 444 }, copycat.ConditionNoCatalog, ":444"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, cluster *virtual.Cluster) {
				time.Sleep(2 * time.Minute) // no broadcast tells of the catalog any more
				client := cluster.Add(func(_ int, cfg *copycat.Config) {
					cfg.NonVoting = true
					c.misconfigure(cfg)
				})
				noErrors(t, cluster.Start(client))
				time.Sleep(15 * time.Second)
				for range 60 {
					found := cluster.Node(client).Status().Conditions
					namesAddress := slices.ContainsFunc(found, func(one copycat.Condition) bool {
						return one.Kind == c.kind && strings.Contains(one.Cause.Error()+one.Remedy, virtual.Host(client)+c.address)
					})
					advisesRestore := slices.ContainsFunc(found, func(one copycat.Condition) bool { return strings.Contains(one.Remedy, "restore") })
					if !namesAddress || advisesRestore {
						t.Fatalf("got %+v, want %s with the address, and no restore", found, c.kind)
					}
					time.Sleep(time.Second)
				}
				cluster.Stop(client)
				cfg := cluster.Config(client)
				cfg.AdvertiseCopyCatPort, cfg.AdvertiseGossipPort = 0, 0
				noErrors(t, cluster.Start(client))
				waitStatus(t, cluster.Node(client), "both nodes", func(s copycat.Status) bool { return alive(s) == 2 })
				time.Sleep(3 * time.Minute) // idle connections close meanwhile
				if found := cluster.Node(client).Status().Conditions; len(found) > 0 {
					t.Errorf("with the right ports: %+v", found)
				}
			})
		})
	}
}

// Two pods of overlapping networks can have one address. The second then knows no node at all.
func TestNodeWithItsPeersAddressSaysSo(t *testing.T) {
	t.Parallel()
	const shared = "198.51.100.11"
	overlapping := func(i int, cfg *copycat.Config) { cfg.Hostname, cfg.BindAddress = shared, virtual.Host(i) }
	virtual.Run(t, virtual.Options{Nodes: 1, Configure: overlapping}, func(t *testing.T, c *virtual.Cluster) {
		second := c.Add(overlapping)
		c.Config(second).PeersToContact = []string{virtual.Host(0)}
		noErrors(t, c.Start(second))
		time.Sleep(3 * time.Minute)
		found := fmt.Sprintf("%+v", c.Node(second).Status().Conditions)
		if !strings.Contains(found, "advertises this node's own address "+shared) || strings.Contains(found, "restore") {
			t.Errorf("got %s, want the address, and no restore", found)
		}
	})
}

func TestLostCatalogStillAdvisesARestore(t *testing.T) {
	t.Parallel()
	clients := func(i int, cfg *copycat.Config) { cfg.NonVoting = i > 0 }
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: clients}, func(t *testing.T, c *virtual.Cluster) {
		advisesRestore := func(s copycat.Status) bool {
			return slices.ContainsFunc(s.Conditions, func(one copycat.Condition) bool {
				return one.Kind == copycat.ConditionNoCatalog && strings.Contains(one.Remedy, "restore a backup")
			})
		}
		c.Wipe(0)
		waitStatus(t, c.Node(1), "the advice", advisesRestore)
		c.Stop(1)
		noErrors(t, c.Start(1))
		waitStatus(t, c.Node(1), "the advice on a node that has never seen a holder", advisesRestore)
	})
}

// Nodes that start together probe in step, so all connections to an idle one close at about the same time.
func TestIdleClientsDoNotCountAsUnreachable(t *testing.T) {
	long.Only(t)
	t.Parallel()
	clients := func(i int, cfg *copycat.Config) { cfg.NonVoting = i >= 3 }
	virtual.Run(t, virtual.Options{Nodes: 16, Configure: clients}, func(t *testing.T, c *virtual.Cluster) {
		for range 100 {
			time.Sleep(2 * time.Second)
			for _, p := range c.Running() {
				if found := p.Node.Status().Conditions; len(found) > 0 {
					t.Fatalf("got %+v", found)
				}
			}
		}
	})
}
