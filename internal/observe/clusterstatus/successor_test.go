package clusterstatus

import (
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/text/reason"
)

func TestCauseOfChangedDirectories(t *testing.T) {
	up := func(name string) Node { return Node{ID: "new-" + name, Name: name, Address: name + ":1", State: Up} }
	down := func(name string, replicas int) Node {
		return Node{ID: "old-" + name, Name: name, Address: name + ":1", State: Unreachable, ReasonCode: reason.NodeDown, Replicas: replicas}
	}
	elsewhere, nonVoting := up("ann"), up("ann")
	elsewhere.DataCenter, nonVoting.NonVoting = "bergen", true
	unnamed := func(n Node) Node {
		n.Name = ""
		return n
	}
	const removeBob, addNode = "copycat remove-node -node old-bob DIR", "add a new node"
	for name, test := range map[string]struct {
		nodes     []Node
		condition condition.Condition
		says      []string // nil: there is no cause
		omits     []string
	}{
		"replaced": {nodes: []Node{down("ann", 0), up("ann")}},
		"waiting": {
			nodes: []Node{down("ann", 0), up("ann"), down("bob", 2), up("bob")},
			says:  []string{"Node bob", "ReplaceAfter", removeBob}, omits: []string{"ann", addNode},
		},
		"waiting, without a count of replicas": {
			nodes:     []Node{down("ann", 0), up("ann"), down("bob", 0), up("bob")},
			condition: condition.Condition{Kind: condition.VoterDown, Peer: "old-bob"},
			says:      []string{removeBob}, omits: []string{"ann", addNode},
		},
		"beside a stopped node": {nodes: []Node{down("ann", 2), down("bob", 2), up("bob")}, says: []string{"Node ann is stopped", addNode, removeBob}},
		"without a quorum": {
			nodes:     []Node{down("ann", 2), up("ann"), down("bob", 2), up("bob")},
			condition: condition.Condition{Kind: condition.NoQuorum, Cause: "old-ann and old-bob are down"},
			says:      []string{"Nodes ann, bob", "newest first", "copycat recover"}, omits: []string{"remove-node"},
		},
		"no names": {nodes: []Node{unnamed(down("bob", 2)), unnamed(up("bob"))}, says: []string{"Node old-bob is down", removeBob}, omits: []string{"bob:1", addNode}},
		"no names, and no quorum": {
			nodes:     []Node{unnamed(down("ann", 2)), unnamed(up("ann")), unnamed(down("bob", 2)), unnamed(up("bob"))},
			condition: condition.Condition{Kind: condition.NoQuorum, Cause: "old-ann and old-bob are down"},
			says:      []string{"Nodes old-ann, old-bob", "newest first"}, omits: []string{"remove-node"},
		},
		"no name, and another address": {nodes: []Node{unnamed(down("bob", 2)), unnamed(up("ann"))}, says: []string{"Node bob:1 is stopped", addNode}},
		"another data center":          {nodes: []Node{down("ann", 2), elsewhere}, says: []string{addNode}},
		"no vote":                      {nodes: []Node{down("ann", 2), nonVoting}, says: []string{addNode}},
	} {
		cause := FindOutage(test.nodes, []Condition{{Condition: test.condition}}).Cause
		if (cause == nil) != (test.says == nil) {
			t.Errorf("%s: the cause is %+v, want one with %q", name, cause, test.says)
		}
		if cause == nil {
			continue
		}
		text := cause.Text + " " + cause.Remedy
		for _, part := range test.says {
			if !strings.Contains(text, part) {
				t.Errorf("%s: %q lacks %q", name, text, part)
			}
		}
		for _, part := range test.omits {
			if strings.Contains(text, part) {
				t.Errorf("%s: %q has %q", name, text, part)
			}
		}
	}
}

// Every release's remove-node looks a name up among the nodes that are down.
func TestReplacedNodeIsListedButNotBlamed(t *testing.T) {
	c := Merge(Survey{Peers: []Peer{
		{Node: Node{ID: "old", Name: "ann", Address: "ann:1"}, Err: ErrDown},
		{Node: Node{ID: "new", Name: "ann", Address: "ann:1"}, Report: &Report{}},
	}})
	if len(c.Nodes) != 2 || !c.Nodes[1].IsDown() || c.Nodes[1].State != Offline || c.Cause != nil {
		t.Errorf("the nodes are %+v, and the cause is %+v", c.Nodes, c.Cause)
	}
}

func TestNodeWithoutReplicasNeedsOnlyItsRemoval(t *testing.T) {
	const remove, add = "copycat remove-node -node gone DIR", "add a new node"
	for name, test := range map[string]struct {
		voters      string
		down        []string
		says, omits string
	}{
		"its replicas have moved": {"a1 b1 c1", []string{"gone"}, remove, add},
		"two of them":             {"a1 b1 c1", []string{"gone", "too"}, remove + " (for gone:1) or copycat remove-node -node too DIR", add},
		"it still votes":          {"a1 b1 gone", []string{"gone"}, add, remove},
		"no quorum":               {"a1 b1 c1", []string{"gone", "b1", "c1"}, "copycat recover", "remove-node"},
	} {
		s := survey(test.voters, "", "")
		for _, node := range test.down {
			s.Peers = slices.DeleteFunc(s.Peers, func(p Peer) bool { return p.Node.ID == node })
			s.Peers = append(s.Peers, Peer{Node: Node{ID: node, Address: node + ":1"}, Err: ErrDown})
		}
		if cause := Merge(s).Cause; cause == nil || !strings.Contains(cause.Remedy, test.says) || strings.Contains(cause.Remedy, test.omits) {
			t.Errorf("%s: the cause is %+v, want a remedy with %q and without %q", name, cause, test.says, test.omits)
		}
	}
}

func TestDiscardedDiskIsNotDownWithItsSuccessor(t *testing.T) {
	for _, discarded := range []string{"c0", "c2"} { // an earlier disk, and a stand-in for a late volume
		s := survey("a1 b1 c1", "", "")
		s.Peers[2] = Peer{Node: Node{ID: "c1", Name: "c", Address: "c:1"}, Err: ErrDown}
		s.Peers = append(s.Peers, Peer{Node: Node{ID: discarded, Name: "c", Address: "c:1"}, Err: ErrDown})
		c := Merge(s)
		down := slices.DeleteFunc(c.Nodes, func(n Node) bool { return n.State != Unreachable })
		if len(down) != 1 || down[0].ID != "c1" || strings.Contains(c.Cause.Text+c.Cause.Remedy, discarded) {
			t.Errorf("beside %s: %+v are down, and the cause is %+v", discarded, down, c.Cause)
		}
	}
}
