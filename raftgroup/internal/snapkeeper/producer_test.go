package snapkeeper

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

func noneUnwell(id.Node) bool { return false }

// TestChooseMaker asks who keeps up on the leader's node, then the others, and
// last who does not read; never a process that is gone.
func TestChooseMaker(t *testing.T) {
	t.Parallel()
	self, other, gone := fixture.NodeN(1), fixture.NodeN(2), fixture.NodeN(3)
	nodes := []api.Node{{ID: self, Incarnation: 5}, {ID: other, Incarnation: 2}}
	sessions := []*grouplog.Session{
		{ID: 1, Node: self, Incarnation: 5},  // does not read
		{ID: 2, Node: other, Incarnation: 2}, // elsewhere
		{ID: 3, Node: gone, Incarnation: 1},  // its node is gone
		{ID: 4, Node: self, Incarnation: 5},  // a little behind
		{ID: 5, Node: self, Incarnation: 5},  // keeps up
		{ID: 6, Node: self, Incarnation: 4},  // of an earlier process
		{ID: 7, Node: self, Incarnation: 5},  // leaves
		{ID: 8, Node: other, Incarnation: 1}, // of an earlier process
	}
	lag := func(s uint64) (uint64, bool) {
		return map[uint64]uint64{1: 100_000, 4: 7, 5: 0}[s], s != 7
	}
	var order []uint64
	for attempt := range uint32(6) {
		maker, ok := chooseMaker(sessions, nodes, self, Turn{Attempt: attempt}, lag, noneUnwell)
		if !ok {
			t.Fatal("nobody")
		}
		order = append(order, maker)
	}
	if want := []uint64{5, 2, 4, 7, 1, 5}; !slices.Equal(order, want) {
		t.Errorf("asked %v, want %v", order, want)
	}
	if _, ok := chooseMaker(sessions[2:3], nodes, self, Turn{}, lag, noneUnwell); ok {
		t.Error("a node that is gone is asked")
	}
}

// TestMakerIsNotAskedTwice: what has kept the first maker from its snapshot also changes its place in the order.
func TestMakerIsNotAskedTwice(t *testing.T) {
	t.Parallel()
	self, a, b := fixture.NodeN(1), fixture.NodeN(2), fixture.NodeN(3)
	nodes := []api.Node{{ID: self}, {ID: a}, {ID: b}}
	stalled := func(uint64) (uint64, bool) { return 100_000, true }
	for name, c := range map[string]struct {
		first, second id.Node
		unwell        id.Node
	}{
		"its node has fallen silent":   {a, b, a},
		"its consumer has stalled":     {self, b, id.Node{}},
		"the only other one is unwell": {a, b, b},
	} {
		sessions := []*grouplog.Session{{ID: 1, Node: c.first}, {ID: 2, Node: c.second}}
		maker, _ := chooseMaker(sessions, nodes, self, Turn{Attempt: 1, Before: 1}, stalled, func(n id.Node) bool { return n == c.unwell })
		if maker != 2 {
			t.Errorf("%s: session %d is asked again", name, maker)
		}
	}
}

// The first producer has unsubscribed, so the second attempt counts on in a shorter list.
func TestSessionThatHasMovedUpIsNotSkipped(t *testing.T) {
	t.Parallel()
	self, a, b := fixture.NodeN(1), fixture.NodeN(2), fixture.NodeN(3)
	nodes := []api.Node{{ID: self}, {ID: a}, {ID: b}}
	sessions := []*grouplog.Session{{ID: 2, Node: b}, {ID: 3, Node: a}, {ID: 4, Node: a}}
	asked := []uint64{1}
	for attempt := range uint32(3) {
		turn := Turn{Attempt: attempt + 1, Before: asked[attempt], WasAsked: func(s uint64) bool { return slices.Contains(asked, s) }}
		maker, _ := chooseMaker(sessions, nodes, self, turn, nil, noneUnwell)
		asked = append(asked, maker)
	}
	if want := []uint64{1, 2, 3, 4}; !slices.Equal(asked, want) {
		t.Errorf("asked %v, want %v", asked, want)
	}
}

func TestLastProducerOwesADueSnapshot(t *testing.T) {
	s := newScript(t, "aaa", 1)
	all := s.candidates().Nodes
	alone := all[:1]
	s.check(!NeedsLastSnapshot(s.state(), s.id, alone), "no snapshot is due")
	s.writeEmptyChanges(int(s.state().Options.SnapshotEntries))
	s.check(NeedsLastSnapshot(s.state(), s.id, alone), "no other producer runs")
	s.check(!NeedsLastSnapshot(s.state(), s.id, all), "another node can produce it")
}
