package main

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// keepLostNodes restarts all nodes with a ReplaceAfter that no test reaches.
func (c console) keepLostNodes() {
	for _, p := range c.Running() {
		c.Stop(p.Index)
		c.Config(p.Index).ReplaceAfter = time.Hour
		noError(c, c.Start(p.Index))
	}
}

// loseNode creates a map, crashes a node and returns its ID once the others see it down.
func (c console) loseNode(node int) string {
	c.Helper()
	c.healthy()
	c.expect(0, "", "create", "map", "orders")
	c.healthy()
	lost := c.nodeID(node)
	c.Wipe(node)
	time.Sleep(30 * time.Second)
	return lost
}

// awaitDown waits until all running nodes see a node down. One that misses the
// gossip about it waits for its own suspicion to end, which takes up to 24 s.
func (c console) awaitDown(nodeID string) {
	c.Helper()
	isUp := func(n copycat.NodeStatus) bool { return n.NodeID == nodeID && n.Alive }
	deadline := time.Now().Add(40 * time.Second)
	for _, p := range c.Running() {
		for slices.ContainsFunc(p.Node.Status().Nodes, isUp) {
			if time.Now().After(deadline) {
				c.Fatalf("node %d still sees node %s alive", p.Index, nodeID)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

func TestRemoveNodeSaysHowManyVotersRemain(t *testing.T) {
	long.Only(t)
	for _, test := range []struct {
		name, says string
		replaced   bool
		voters     int
	}{
		{name: "no replacement", says: "will keep only 1 voter", voters: 1},
		{name: "a replacement", says: "will keep at least 3 voters", replaced: true, voters: 3},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, "a b c", func(c console) {
				c.keepLostNodes()
				lost := c.loseNode(2)
				c.expect(0, "first add a new node to replace it", "status")
				if test.replaced {
					noError(c, c.Start(2))
					time.Sleep(5 * time.Second)
				}
				c.expect(1, test.says, "remove-node", "-node", lost, "DIR") // it is not confirmed
				c.expect(0, test.says, "remove-node", "-yes", "-timeout", "5m", "-node", lost, "DIR")
				if voters := c.status(0, "orders").Voters; len(voters) != test.voters {
					c.Errorf("the voters are %v, want %d", voters, test.voters)
				}
			})
		})
	}
}

func TestStatusJSONListsAForgottenNode(t *testing.T) {
	simulate(t, "a b c", func(c console) {
		lost := c.loseNode(2)
		c.Stop(0) // gossip does not tell a node that starts of the dead ones
		noError(c, c.Start(0))
		if slices.ContainsFunc(c.Node(0).Status().Nodes, func(n copycat.NodeStatus) bool { return n.NodeID == lost }) {
			c.Fatal("gossip still knows the node")
		}
		var s nodestatus.Status
		noError(c, json.Unmarshal([]byte(c.expect(0, "", "status", "-json")), &s))
		if !slices.ContainsFunc(s.Nodes, func(n nodestatus.Node) bool { return n.NodeID == lost && n.DataCenter == "c" && !n.Alive }) {
			c.Errorf("node %s is not listed as down: %+v", lost, s.Nodes)
		}
	})
}

func TestReplacementAtTheOldAddressIsNoWrongNode(t *testing.T) {
	long.Only(t)
	simulate(t, "a a a b", func(c console) {
		c.keepLostNodes()
		c.expect(0, "", "primary", "-set", "a")
		c.expect(0, "", "create", "map", "orders")
		c.healthy()
		c.Wipe(3)
		noError(c, c.Start(3))
		for range 16 {
			time.Sleep(15 * time.Second)
			for _, p := range c.Running() {
				for _, condition := range p.Node.Status().Conditions {
					if condition.Kind == copycat.ConditionWrongNode {
						c.Fatalf("node %d: %v", p.Index, condition)
					}
				}
			}
		}
	})
}
