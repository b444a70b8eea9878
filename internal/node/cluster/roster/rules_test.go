package roster

import (
	"maps"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

func TestWhoIsExpected(t *testing.T) {
	now, node := time.Unix(1e9, 0), id.Node{1}
	stored := datadir.Peer{NodeID: node.String(), Name: "oslo-1", DataCenter: "oslo", Address: "oslo-1:1", Version: 4, Incarnation: 2}
	seen := func(change func(*gossip.Node)) []gossip.Node {
		o := gossip.Node{ID: node, Name: "oslo-1", DataCenter: "oslo", Transport: "oslo-1:1", Version: 4, Incarnation: 2, Since: now}
		change(&o)
		return []gossip.Node{o}
	}
	neighbor := []gossip.Node{{ID: id.Node{2}, DataCenter: "Oslo", Alive: true}}
	elsewhere := []gossip.Node{{ID: id.Node{2}, DataCenter: "rome", Alive: true}}
	met := map[id.Node]bool{node: true}
	for name, c := range map[string]struct {
		evidence
		fresh, needed, expected bool
	}{
		"first seen":             {evidence: evidence{known: seen(func(o *gossip.Node) { o.Alive = true })}, fresh: true, expected: true},
		"just down":              {evidence: evidence{known: seen(func(*gossip.Node) {})}, expected: true},
		"leaving":                {evidence: evidence{known: seen(func(o *gossip.Node) { o.Alive, o.Left = true, true })}, expected: true},
		"left":                   {evidence: evidence{known: seen(func(o *gossip.Node) { o.Left = true })}},
		"client":                 {evidence: evidence{known: seen(func(o *gossip.Node) { o.NonVoting = true })}, fresh: true},
		"now a client":           {evidence: evidence{known: seen(func(o *gossip.Node) { o.Alive, o.NonVoting = true, true })}},
		"removed":                {evidence: evidence{removed: []string{node.String()}}},
		"removed, but back":      {evidence: evidence{known: seen(func(o *gossip.Node) { o.Alive = true }), removed: []string{node.String()}}, expected: true},
		"unseen since a restart": {evidence: evidence{known: neighbor}, expected: true},
		"last of its site":       {evidence: evidence{known: elsewhere, met: met}, expected: true},
		"still a member":         {evidence: evidence{known: neighbor, met: met}, needed: true, expected: true},
		"replaced":               {evidence: evidence{known: neighbor, met: met}},
		"replaced, never seen":   {evidence: evidence{known: neighbor, started: now.Add(-forgottenAfter)}},
	} {
		all := records{node: stored}
		if c.fresh {
			clear(all)
		}
		c.now = now
		if c.started.IsZero() {
			c.started = now
		}
		c.isNeeded = func(id.Node) bool { return c.needed }
		all.update(c.evidence)
		p, recorded := all[node]
		if expected := recorded && isExpected(p); expected != c.expected || expected && p != stored {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func TestCopyRevivesNoNode(t *testing.T) {
	node := id.Node{1}
	running := records{node: {NodeID: node.String(), Version: 4, Incarnation: 2}}
	gone := records{node: {NodeID: node.String(), Version: 4, Incarnation: 2, Gone: true}}
	returned := records{node: {NodeID: node.String(), Version: 4, Incarnation: 3}}
	for name, c := range map[string][3]records{
		"a departure wins":        {running, gone, gone},
		"a later start wins":      {gone, returned, returned},
		"an unknown node is told": {{}, running, running},
	} {
		for first := range 2 {
			all := maps.Clone(c[first])
			if all.merge(c[1-first]); !maps.Equal(all, c[2]) {
				t.Errorf("%s, from list %d: %+v", name, first, all)
			}
		}
	}
}

func TestCopyRepeatsNoRevokedRemoval(t *testing.T) {
	now, node := time.Unix(1e9, 0), id.Node{1}
	removed := records{node: {NodeID: node.String(), Version: 4, Incarnation: 2, Gone: true, Down: now.Unix()}}
	for aliveSince, returned := range map[time.Time]bool{now.Add(time.Minute): true, now.Add(-time.Minute): false} {
		all := maps.Clone(removed)
		all.observe(gossip.Node{ID: node, Version: 4, Incarnation: 2, Alive: true, Since: aliveSince}, now.Add(time.Hour))
		if all.merge(removed); isExpected(all[node]) != returned {
			t.Errorf("alive since %v: %+v", aliveSince, all[node])
		}
	}
}

func TestCopyRevivesAReplacedNodeOnlyIfItIsNeeded(t *testing.T) {
	now, node := time.Unix(1e9, 0), id.Node{1}
	stale := datadir.Peer{NodeID: node.String(), DataCenter: "oslo", Version: 4, Incarnation: 2}
	replaced := stale
	replaced.Replaced = true
	for _, pair := range [][2]datadir.Peer{{stale, replaced}, {replaced, stale}} {
		for _, needed := range []bool{false, true} {
			e := evidence{
				now: now, started: now, met: map[id.Node]bool{}, isNeeded: func(id.Node) bool { return needed },
				known: []gossip.Node{{ID: id.Node{2}, DataCenter: "oslo", Alive: true}},
			}
			all := records{node: pair[0]}
			for _, forgotten := range all.merge(records{node: pair[1]}) {
				e.met[forgotten] = true
			}
			if all.update(e); isExpected(all[node]) != needed {
				t.Errorf("%+v with needed = %t: %+v", pair, needed, all[node])
			}
		}
	}
}

func TestAbsentNodesAreBounded(t *testing.T) {
	all := records{}
	for i := range 10 * maxAbsent {
		node := id.Node{byte(i >> 8), byte(i), 1}
		all[node] = datadir.Peer{NodeID: node.String(), DataCenter: "oslo", Down: int64(i + 2), Gone: i > 0}
	}
	all.update(evidence{})
	if _, kept := all[id.Node{0, 0, 1}]; len(all) != maxAbsent || !kept {
		t.Errorf("%d records are left, and the only expected node is among them: %t", len(all), kept)
	}
}

func TestRecordsOfAReleaseAreRead(t *testing.T) {
	self, neighbor, lost := id.Node{1}, id.Node{2}, id.Node{3}
	got := read(datadir.Identity{
		Node: self, Neighbors: []string{self.String(), neighbor.String()},
		Lost: []datadir.Peer{{NodeID: lost.String(), DataCenter: "rome", Version: 3}},
	}, "oslo")
	want := records{
		neighbor: {NodeID: neighbor.String(), DataCenter: "oslo"},
		lost:     {NodeID: lost.String(), DataCenter: "rome", Version: 3, Down: longAgo},
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}
