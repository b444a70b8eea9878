package clusterstatus

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// The nodes a1, b1 and c1 vote, unless a case says otherwise. c2 is c1's machine with a new disk, on other ports.
func TestAdviceAfterAReplacedDisk(t *testing.T) {
	const (
		removeOld = "copycat remove-node -node c1 DIR, where DIR is the data directory of a running node."
		addNode   = "add a new node"
		oneStep   = "one step"
	)
	foreignAt := func(peer string) condition.Condition {
		return condition.Condition{Kind: condition.WrongCluster, Peer: peer}
	}
	for name, test := range map[string]struct {
		voters, down string
		change       func(map[string]*Node)
		condition    condition.Condition
		begins       string
		says, omits  []string
	}{
		"both are down": {
			down: "c1 c2", says: []string{"Start or reconnect c (c1).", "Start or reconnect c (c2) too"}, omits: []string{oneStep, "-node c2"},
		},
		"both are down, and the new one votes": {
			voters: "a1 b1 c2", down: "c1 c2", says: []string{"Start or reconnect c (c2)."}, omits: []string{oneStep, "-node c2"},
		},
		"the new one runs": {down: "c1", says: []string{"another address", removeOld}, omits: []string{addNode, oneStep}},
		"it has another name": {
			down: "c1", change: func(n map[string]*Node) { n["c2"].Name = "d" }, says: []string{"reconnect c.", removeOld}, omits: []string{addNode},
		},
		"it is in another data center": {down: "c1", change: func(n map[string]*Node) { n["c2"].DataCenter = "d" }, says: []string{removeOld}, omits: []string{addNode}},
		"it is drained":                {down: "c1", change: func(n map[string]*Node) { n["c2"].Drained = true }, says: []string{addNode}},
		"both vote": {
			voters: "a1 c1 c2", down: "c1", change: func(n map[string]*Node) { n["b1"].NonVoting = true }, says: []string{addNode}, omits: []string{removeOld},
		},
		"it has taken over": {voters: "a1 b1 c2", down: "c1", says: []string{"only one step is left: " + removeOld}},
		"it has taken over, and a disk is full": {
			voters: "a1 b1 c2", down: "c1", condition: condition.Condition{Kind: condition.DiskFull}, says: []string{removeOld}, omits: []string{oneStep},
		},
		"another cluster at the gossip address": {
			down: "c1 c2", condition: foreignAt("c:11"), begins: "Another cluster answers at c:11 (wrong_cluster), in place of c1.",
			omits: []string{"reconnect c (c1)"},
		},
		"another cluster at the node's address": {down: "c1", condition: foreignAt("c1"), begins: "Another cluster answers at c:1 "},
		"another cluster on a forgotten node's host": {
			down: "c1", change: func(n map[string]*Node) { n["c1"].GossipAddress = "" }, condition: foreignAt("c:11"), begins: "Another cluster",
		},
		"another cluster elsewhere": {down: "c1", condition: foreignAt("c:99"), begins: "Node c1 is down"},
	} {
		s := survey(cmp.Or(test.voters, "a1 b1 c1"), "", "")
		nodes := make(map[string]*Node)
		for _, node := range []string{"a1", "b1", "c1", "c2"} {
			if !slices.ContainsFunc(s.Peers, func(p Peer) bool { return p.Node.ID == node }) {
				s.Peers = append(s.Peers, Peer{Node: Node{ID: node, DataCenter: node[:1]}, Report: new(Report)})
			}
		}
		for i := range s.Peers {
			n := &s.Peers[i].Node
			n.Name, n.Address, n.GossipAddress, nodes[n.ID] = n.ID[:1], n.ID[:1]+":"+n.ID[1:], n.ID[:1]+":1"+n.ID[1:], n
			if strings.Contains(test.down, n.ID) {
				s.Peers[i].Report, s.Peers[i].Err = nil, ErrDown
			}
		}
		if test.change != nil {
			test.change(nodes)
		}
		if test.condition.Kind != "" {
			s.Peers[0].Report.Conditions = []Condition{{Condition: test.condition}}
		}
		cause := Merge(s).Cause
		text := cause.Text + " " + cause.Remedy
		has := func(part string) bool { return strings.Contains(text, part) }
		lacks := func(part string) bool { return !has(part) }
		if !strings.HasPrefix(text, test.begins) || slices.ContainsFunc(test.says, lacks) || slices.ContainsFunc(test.omits, has) {
			t.Errorf("%s: %q must begin with %q, have %q and lack %q", name, text, test.begins, test.says, test.omits)
		}
	}
}

func TestStructureWaitsForWhatMattersMost(t *testing.T) {
	const fewNodes, moving = "3 of 5 desired voters: too few established nodes", "a membership change is under way"
	for _, c := range []struct {
		catalog, down bool
		waits, want   string
	}{
		{true, false, fewNodes, ""},
		{false, false, fewNodes, fewNodes},
		{true, true, fewNodes, "the voter on node c is down"},
		{false, true, fewNodes, "the voter on node c is down"},
		{true, true, moving, moving},
	} {
		s := Structure{Catalog: c.catalog, Waits: c.waits, Members: []Member{{Voter: true}, {Voter: true}, {Node: "c", Voter: true, Down: c.down}}}
		if got := s.mainWait(); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// Node c1 is down, and d1 runs without a replica of the structure.
func TestAdviceOnSpareNodes(t *testing.T) {
	const addNode, remove = "add a new node", "remove-node -node c1"
	now := time.Now()
	for name, test := range map[string]struct {
		voters    string
		isCatalog bool
		change    func(leader *Replica)
		says      []string
	}{
		"the leader has not noticed": {says: []string{remove, "heals by itself in about 1m0s"}},
		"the leader counts":          {change: func(r *Replica) { r.Members[2].GiveUp = now.Add(42 * time.Second) }, says: []string{remove, "in about 42s"}},
		"the leader has given up":    {change: func(r *Replica) { r.Members[2].Lost = true }, says: []string{"already moving"}},
		"the spare is not pinned":    {change: func(r *Replica) { r.Pinned = []string{"a", "b", "c"} }, says: []string{addNode}},
		"five voters":                {voters: "a1 b1 c1 d1 e1", says: []string{addNode}},
		"five voters of the catalog": {voters: "a1 b1 c1 d1 e1", isCatalog: true, says: []string{remove}},
	} {
		s := survey(cmp.Or(test.voters, "a1 b1 c1"), "", "d1")
		s.At, s.Peers[0].Report.ReplaceAfter = now, time.Minute
		s.Peers[2].Report, s.Peers[2].Err = nil, ErrDown
		if test.change != nil {
			test.change(&s.Peers[0].Report.Replicas[0])
		}
		for _, p := range s.Peers {
			if p.Err == nil && !test.isCatalog {
				own := p.Report.Replicas[0]
				own.Group.Structure = id.Structure{1}
				p.Report.Replicas = append(p.Report.Replicas, own)
			}
		}
		remedy := Merge(s).Cause.Remedy
		if slices.ContainsFunc(test.says, func(part string) bool { return !strings.Contains(remedy, part) }) {
			t.Errorf("%s: %q must have %q", name, remedy, test.says)
		}
	}
}

func TestElectionIsNoLostQuorum(t *testing.T) {
	s := survey("a1 b1 c1", "", "")
	s.Peers[0].Report, s.Peers[0].Err = nil, ErrDown
	if cause := Merge(s).Cause; !strings.Contains(cause.Text, "An election is running") || strings.Contains(cause.Remedy, "recover") {
		t.Errorf("the leader is down: %+v", cause)
	}
	s.Peers[1].Report.Conditions = []Condition{{Condition: condition.Condition{Kind: condition.NoQuorum}}}
	if cause := Merge(s).Cause; strings.Contains(cause.Text, "election") {
		t.Errorf("the elections fail: %+v", cause)
	}
}
