package raftgroup

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// TestNothingDependsOnMapOrder: in which order peers are tried, and
// subscriptions are shut down, is the same in every run.
func TestNothingDependsOnMapOrder(t *testing.T) {
	t.Parallel()
	members := make(map[id.Replica]id.Node)
	h := newHost(Config{})
	var nodes []id.Node
	var subs []*replica.Session
	for i := range 50 {
		nodes = append(nodes, id.Node{byte(i)})
		members[id.Replica(i+1)] = nodes[i]
		subs = append(subs, &replica.Session{})
		h.subscribers.subs[subs[i]] = uint64(i)
	}
	if got := hostenv.NodesOf(members); !slices.Equal(got, nodes) {
		t.Errorf("nodes in the order %v", got)
	}
	if got := h.subscribers.inOrderLocked(); !slices.Equal(got, subs) {
		t.Error("subscriptions are not in the order in which they came")
	}
}

// joining is a directory in which another node shows up each time that it is asked.
type joining struct {
	fixture.Alone
	nodes []api.Node
}

func (d *joining) Nodes() []api.Node {
	d.nodes = append(d.nodes, api.Node{ID: fixture.NodeN(len(d.nodes) + 1)})
	return append([]api.Node(nil), d.nodes...)
}

// TestNodesAreListedAnewWhenTheyChange: a leader has listed the nodes just before another one joined, in the same
// tick. Did it see the old list still, its group could rest for good with fewer voters than wished.
func TestNodesAreListedAnewWhenTheyChange(t *testing.T) {
	t.Parallel()
	h := newHost(Config{Clock: fixture.FixedClock{}, Directory: &joining{}})
	for range 10 { // the watch lists the nodes with every tenth tick
		pinger{h}.tickWatch()
	}
	before := len(h.env.LiveNodes())
	pinger{h}.tickWatch()
	if now := len(h.env.LiveNodes()); now == before {
		t.Errorf("%d nodes before another one joined, and behind it", now)
	}
}
