package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

func TestStatusIsHealthyAfterALostVolume(t *testing.T) {
	long.Only(t)
	simulateNamed(t, []string{"ann", "bob", "cid"}, func(c console) {
		c.keepLostNodes()
		c.healthy()
		c.Wipe(2)
		noError(c, c.Start(2))
		c.on(2).expect(0, "", "wait", "-timeout", "1m")
		c.expect(0, "", "move-leader", "DIR", "orders", "cid")
		time.Sleep(time.Minute)
		for node := range 3 {
			c.on(node).expect(0, "healthy", "status", "-check")
		}
	})
}

func TestRemoveNodeTakesTheNameOfTheNodeThatIsDown(t *testing.T) {
	long.Only(t)
	simulateNamed(t, []string{"ann", "bob", "cid"}, func(c console) {
		c.keepLostNodes()
		c.healthy()
		lost := c.nodeID(2)
		c.Wipe(2)
		c.Config(2).DataCenter = "bergen" // so it is no successor
		noError(c, c.Start(2))
		time.Sleep(30 * time.Second)
		c.expect(0, "removed node "+lost, "remove-node", "-yes", "-node", "cid", "DIR")
		c.on(2).expect(0, "", "wait", "-timeout", "30s")
		c.expect(1, "If you mean node "+lost, "remove-node", "-yes", "-node", "cid", "DIR")
		c.expect(0, "nothing is left to remove of node "+lost, "remove-node", "-former", "-node", "cid", "DIR")
		c.expect(1, "the node is alive", "remove-node", "-yes", "-node", "bob", "DIR")
		c.Crash(2)
		time.Sleep(30 * time.Second)
		c.expect(1, "It is the replacement of node "+lost, "remove-node", "-node", "cid", "DIR") // it is not confirmed
		c.expect(1, "give the ID of the former node", "remove-node", "-former", "-yes", "-node", "cid", "DIR")
	})
}

// The storage nodes found a cluster with a new ID, as they do in a restore, while a client keeps its directory.
func TestStatusNamesTheClusterThatReplacedItsOwn(t *testing.T) {
	long.Only(t)
	const client = 3
	configure := func(i int, cfg *copycat.Config) { cfg.DataCenter, cfg.NonVoting = "oslo", i == client }
	virtual.Run(t, virtual.Options{Nodes: client + 1, Configure: configure}, func(t *testing.T, cluster *virtual.Cluster) {
		c := console{T: t, Cluster: cluster}.on(client)
		c.expect(0, "", "create", "map", "orders")
		for node := range client {
			c.Wipe(node)
			c.Config(node).PeersToContact = []string{virtual.Host(0)}
		}
		time.Sleep(30 * time.Second)
		c.expect(0, "3 nodes are stopped or cut off", "status")

		c.Config(0).Bootstrap = true
		heal := c.Isolate(client)
		for node := range client {
			noError(c, c.Start(node))
		}
		heal()
		other := c.Node(0).Status().ClusterID
		expectCause := func() {
			t.Helper()
			time.Sleep(time.Minute)
			status := c.expect(0, "", "status")
			expectLines(t, status, `cause +Another cluster .*`+other, `remedy .* empty data directory`)
			if strings.Contains(status, "stopped or cut off") || strings.Contains(status, "copycat recover") {
				t.Errorf("the status blames stopped nodes:\n%s", status)
			}
			advisesRecovery := func(o copycat.Condition) bool { return strings.Contains(o.Remedy, "recover") }
			if conditions := c.Node(client).Status().Conditions; slices.ContainsFunc(conditions, advisesRecovery) {
				t.Errorf("a condition advises a recovery: %v", conditions)
			}
			if status := c.on(0).expect(0, "", "status"); strings.Contains(status, "Another cluster") {
				t.Errorf("the new cluster takes itself for replaced:\n%s", status)
			}
		}
		expectCause()
		c.Stop(client)
		noError(c, c.Start(client))
		expectCause()

		c.Wipe(client)
		noError(c, c.Start(client))
		c.expect(0, "", "wait", "-timeout", "1m")
	})
}

func TestAdviceAfterASecondNewDisk(t *testing.T) {
	long.Medium(t)
	simulateNamed(t, []string{"ann", "bob", "cid"}, func(c console) {
		c.keepLostNodes()
		c.healthy()
		first, second := c.nodeID(0), c.nodeID(1)
		c.Wipe(0)
		noError(c, c.Start(0))
		c.expect(0, "", "wait", "-timeout", "1m")
		c.awaitDown(first)
		expectLines(t, c.on(2).expect(0, "", "nodes"), `oslo .* ann .* offline`)
		expectLines(t, c.on(2).expect(0, "", "status"), `health +healthy`)
		c.Wipe(1)
		noError(c, c.Start(1))
		c.awaitDown(second)

		for _, said := range []string{
			c.on(1).expect(1, "", "wait", "-timeout", "20s"), c.on(2).expect(1, "", "wait", "-timeout", "4s"),
			c.on(1).expect(0, "", "status"), c.on(2).expect(0, "", "status", "-verbose"),
		} {
			expectLines(t, said, `cause +Node bob runs with another data directory.* wait for ReplaceAfter`, `remedy .* copycat remove-node -node `+second)
			if wrong := regexp.MustCompile(`(?m)^cause .*ann|add a (new )?node`).FindString(said); wrong != "" {
				t.Errorf("wrong advice %q in:\n%s", wrong, said)
			}
		}
		var status, complaint strings.Builder
		code := c.on(2).start(c.Context(), []string{"status", "-check"}, &status, &complaint)
		if want := "copycat remove-node -node " + second + " DIR"; code != exitUnhealthy || !strings.Contains(complaint.String(), want) {
			t.Errorf("status -check: exit code %d and %q on stderr, want %d and %q", code, &complaint, exitUnhealthy, want)
		}
		c.on(2).expect(0, "removed node "+second, "remove-node", "-yes", "-node", "bob", "DIR")
		c.on(1).expect(0, "", "wait", "-timeout", "1m")
	})
}

// This is the manual's procedure. Its remove-node may come before or after the new node has taken over.
func TestReplaceDisksInTurn(t *testing.T) {
	long.Medium(t)
	names := []string{"ann", "bob", "cid", "standby"}
	configure := func(i int, cfg *copycat.Config) {
		cfg.NodeName, cfg.DataCenter, cfg.ReplaceAfter = names[i], "oslo", time.Hour
		if names[i] == "standby" {
			cfg.DataCenter = "bergen"
		}
	}
	virtual.Run(t, virtual.Options{Nodes: len(names), Configure: configure}, func(t *testing.T, cluster *virtual.Cluster) {
		c := console{T: t, Cluster: cluster}
		c.expect(0, "", "primary", "-set", "oslo")
		c.expect(0, "", "create", "map", "orders")
		c.expect(0, "", "put", "orders", "tea", "1")
		c.healthy()
		for node, name := range names {
			former := c.nodeID(node)
			c.Wipe(node)
			noError(c, c.Start(node))
			c.awaitDown(former)
			if node == 0 {
				time.Sleep(time.Minute) // the new node takes over first
			}
			c.on((node+1)%len(names)).expect(0, "removed node "+former, "remove-node", "-former", "-yes", "-node", name, "DIR")
			c.on(node).expect(0, "", "wait", "-timeout", "1m")
		}
		c.expect(0, "1", "get", "orders", "tea")
		c.expect(0, "", "status", "-check")
	})
}

func TestAdviceAfterANewDiskWithoutNames(t *testing.T) {
	long.Medium(t)
	simulateNamed(t, []string{"", "", ""}, func(c console) {
		c.keepLostNodes()
		c.healthy()
		former := c.nodeID(1)
		c.Wipe(1)
		noError(c, c.Start(1))
		c.awaitDown(former)
		for _, said := range []string{
			c.on(1).expect(1, "", "wait", "-timeout", "30s"), c.on(2).expect(1, "", "wait", "-timeout", "4s"), c.expect(0, "", "status"),
		} {
			expectLines(t, said, `cause +Node 192.0.2.2 in oslo \(`+former+`\) is down, and a node with another`, `remedy .* copycat remove-node -node `+former)
		}
		c.expect(0, "removed node "+former, "remove-node", "-yes", "-node", former, "DIR")
		c.on(1).expect(0, "", "wait", "-timeout", "1m")
	})
}
