package copycattest_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// listPeers gives machines the same peer list.
func listPeers(c *virtual.Cluster, listed []int, machines ...int) {
	for _, i := range machines {
		c.Config(i).PeersToContact = nil
		for _, peer := range listed {
			c.Config(i).PeersToContact = append(c.Config(i).PeersToContact, virtual.Host(peer))
		}
	}
}

// Three nodes grow to five. The first three return wiped, and list only one another.
func TestWipedFoundersJoinTheMembersThatCall(t *testing.T) {
	long.Only(t)
	first, added := []int{1, 2, 3}, []int{4, 5}
	for name, tc := range map[string]struct {
		profile copycat.Profile
		away    time.Duration
		listed  []int // by the added nodes
	}{
		"before gossip notices":         {copycat.LAN, 0, first},
		"before gossip notices, WAN":    {copycat.WAN, 0, first},
		"after gossip has forgotten":    {copycat.LAN, 11 * time.Minute, first},
		"the members list all, WAN":     {copycat.WAN, 2 * time.Minute, []int{1, 2, 3, 4, 5}},
		"the members list only the one": {copycat.LAN, time.Minute, []int{2}},
	} {
		t.Run(name, func(t *testing.T) {
			founders(t, 5, func(_ int, cfg *copycat.Config) { cfg.BootstrapExpect, cfg.Profile = 3, tc.profile }, func(t *testing.T, c *virtual.Cluster) {
				listPeers(c, first, first...)
				listPeers(c, tc.listed, added...)
				expectAll(t, startApart(c, 0, time.Minute, first...), nil)
				expectAll(t, startApart(c, 0, time.Minute, added...), nil)
				time.Sleep(90 * time.Second) // the cluster is idle
				for _, i := range first {
					c.Wipe(i)
				}
				time.Sleep(tc.away)
				expectAll(t, startApart(c, 0, 2*time.Minute, first...), nil)
				oneCluster(t, c)
			})
		})
	}
}

// The first three of five pods lose their power, and empty ones take their names at once. The old addresses are
// silent, so the two members need many seconds to miss them.
func TestQuickReplacementsJoinTheMembersThatCall(t *testing.T) {
	long.Medium(t)
	for _, profile := range []copycat.Profile{copycat.LAN, copycat.WAN} {
		t.Run(profile.String(), func(t *testing.T) {
			founders(t, 8, func(i int, cfg *copycat.Config) {
				cfg.Hostname, cfg.BindAddress, cfg.SinglePort = fmt.Sprintf("pod%d.test", (i-1)%5), virtual.Host(i), true
				cfg.PeersToContact, cfg.BootstrapExpect, cfg.Profile = []string{"pod0.test", "pod1.test", "pod2.test"}, 3, profile
			}, func(t *testing.T, c *virtual.Cluster) {
				expectAll(t, startApart(c, 0, time.Minute, 1, 2, 3), nil)
				expectAll(t, startApart(c, 0, time.Minute, 4, 5), nil)
				time.Sleep(90 * time.Second) // the cluster is idle
				for lost := 1; lost <= 3; lost++ {
					c.Isolate(lost)
					c.Crash(lost)
				}
				expectAll(t, startApart(c, 0, 2*time.Minute, 6, 7, 8), nil)
				oneCluster(t, c)
			})
		})
	}
}

// A cluster has lost one node, and a node of a new cluster gets its address.
func TestReusedAddressJoinsNoOtherCluster(t *testing.T) {
	long.Medium(t)
	founders(t, 5, expecting(3), func(t *testing.T, c *virtual.Cluster) {
		listPeers(c, []int{1}, 1, 2, 3)
		c.Config(1).BootstrapExpect = 1
		expectAll(t, startApart(c, 0, time.Minute, 1, 2, 3), nil)
		time.Sleep(2 * time.Second)
		old := oneCluster(t, c)
		c.Wipe(3)
		time.Sleep(15 * time.Second)
		listPeers(c, []int{3, 4, 5}, 3, 4, 5)
		expectAll(t, startApart(c, 10*time.Second, 25*time.Second, 3, 4, 5), nil)
		if c.Node(3).Status().ClusterID == old {
			t.Error("the node has joined the cluster that once had its address")
		}
	})
}

// survivesLoss wipes a node, and checks that another one can then create and change a structure.
func survivesLoss(t *testing.T, c *virtual.Cluster, lost, other int) {
	t.Helper()
	c.Wipe(lost)
	add(t, c.Node(other), 1)
}

// One voter is held up, so the founder's charter stays open. The founder then returns empty at another address.
func TestFounderIsReplacedAtAnotherAddress(t *testing.T) {
	long.Medium(t)
	founders(t, 4, expecting(3), func(t *testing.T, c *virtual.Cluster) {
		listPeers(c, []int{1, 2, 3}, 1, 2) // the third also waits for the fourth
		expectAll(t, startApart(c, time.Second, 30*time.Second, 1, 2, 3), context.DeadlineExceeded)
		listPeers(c, []int{2, 3, 4}, 2, 3, 4)
		expectAll(t, startApart(c, 0, 35*time.Second, 2, 3, 4), nil)
		oneCluster(t, c)
		survivesLoss(t, c, 2, 4)
	})
}

// The founder is cut off at each moment of the founding, and is replaced. Later it returns with its disk.
func TestFounderVanishesAtAnyMoment(t *testing.T) {
	long.Only(t)
	for at := 20 * time.Second; at <= 22*time.Second; at += 200 * time.Millisecond {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			founders(t, 4, expecting(3), func(t *testing.T, c *virtual.Cluster) {
				listPeers(c, []int{1, 2, 3}, 1, 2, 3)
				time.AfterFunc(at, func() { c.Isolate(1) })
				startApart(c, time.Millisecond, at+5*time.Second, 1, 2, 3) // any of them may have started
				for i := 1; i <= 3; i++ {
					c.Stop(i)
				}
				listPeers(c, []int{2, 3, 4}, 2, 3, 4)
				expectAll(t, startApart(c, 0, time.Minute, 2, 3, 4), nil)
				add(t, c.Node(4), 1)
				c.Heal()
				check(t, c.Start(1))
				oneCluster(t, c)
				add(t, c.Node(1), 2)
			})
		})
	}
}

func TestNewClusterSurvivesAnyLoss(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	all := []int{1, 2, 3}
	for _, lost := range all {
		t.Run(fmt.Sprint(lost), func(t *testing.T) {
			founders(t, 3, expecting(3), func(t *testing.T, c *virtual.Cluster) {
				expectAll(t, startApart(c, time.Millisecond, time.Minute, all...), nil)
				survivesLoss(t, c, lost, all[lost%3])
			})
		})
	}
}

func TestClientWaitsThroughTheFounding(t *testing.T) {
	long.Medium(t)
	founders(t, 4, expecting(3), func(t *testing.T, c *virtual.Cluster) {
		all := []int{1, 2, 3, 4}
		listPeers(c, slices.Clone(all[:3]), all...)
		client := c.Config(4)
		client.BootstrapExpect, client.NonVoting, client.JoinTimeout = 0, true, 2*time.Second
		expectAll(t, startApart(c, 0, time.Minute, all...), nil)
		oneCluster(t, c)
	})
}
