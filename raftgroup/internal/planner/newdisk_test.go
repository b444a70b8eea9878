package planner

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// The second node is down, and the last node runs in its place.
func TestNewDiskGetsItsCopyBeforeItsVote(t *testing.T) {
	t.Parallel()
	old := sceneNode(2)
	learner := func(s *scene, node id.Node) {
		s.on[s.next] = node
		s.conf.Learners = append(s.conf.Learners, uint64(s.next))
		s.next++
	}
	for _, c := range []struct {
		name           string
		nodes, voters  int
		prepare        func(s *scene, fresh id.Node)
		placed, voting bool
		surplus        bool
	}{
		{name: "the old disk has a vote", nodes: 5, voters: 3, placed: true},
		{name: "the old disk has a learner", nodes: 3, voters: 1, placed: true, prepare: func(s *scene, _ id.Node) { learner(s, old) }},
		{name: "the old disk has no copy", nodes: 3, voters: 1, prepare: func(s *scene, _ id.Node) { s.opt.Voters = 1 }},
		{name: "the new disk has a vote already", nodes: 3, voters: 3},
		{name: "the new disk has refused", nodes: 4, voters: 3, prepare: func(s *scene, fresh id.Node) { s.rests[fresh] = true }},
		{name: "the options allow no copy there", nodes: 4, voters: 3, prepare: func(s *scene, _ id.Node) {
			s.nodes[3].DataCenter, s.opt.PinnedDataCenters = "elsewhere", []string{"dc0", "dc1", "dc2"}
		}},
		{name: "the copy stays, and its vote waits", nodes: 4, voters: 3, prepare: learner},
		{name: "the old disk is lost", nodes: 4, voters: 3, voting: true, prepare: func(s *scene, fresh id.Node) {
			learner(s, fresh)
			s.lost[2] = true
		}},
		{name: "the old node is back", nodes: 4, voters: 3, surplus: true, prepare: func(s *scene, fresh id.Node) {
			learner(s, fresh)
			delete(s.dead, old)
		}},
	} {
		s, fresh := newScene(t, 1, c.nodes, c.voters, grouplog.Options{}), sceneNode(c.nodes)
		s.dead[old] = true
		if c.prepare != nil {
			c.prepare(s, fresh)
		}
		v := s.survey()
		v.Unneeded = nil
		v.NewDisk = func(down id.Node) (id.Node, bool) { return fresh, down == old }
		d := v.Decide()
		var want []id.Node
		if c.placed {
			want = []id.Node{fresh}
		}
		if !slices.Equal(d.Place, want) {
			t.Errorf("%s: copies are placed on %v, want %v", c.name, d.Place, want)
		}
		if changes := len(d.Change) > 0; changes != c.voting {
			t.Errorf("%s: the change is %v", c.name, d.Change)
		}
		if surplus := len(d.Surplus) > 0; surplus != c.surplus {
			t.Errorf("%s: the surplus learners are %v", c.name, d.Surplus)
		}
	}
}
