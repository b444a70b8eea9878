package planner

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// TestFate has the leader miss a voter: what is said of it is what is then decided.
func TestFate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		nodes, voters int
		opt           grouplog.Options
		prepare       func(*scene)
		waits, lost   string
		drops         bool
	}{
		{"a node can take its place", 4, 3, grouplog.Options{}, nil, "", "it is being replaced", false},
		{"none can", 3, 3, grouplog.Options{}, nil, "no node can take its place", "no node can take its place", false},
		{"fewer are wished", 5, 5, grouplog.Options{Voters: 3}, nil, "it is dropped, since fewer voters are desired", "it is dropped, since fewer voters are desired", true},
		{"fewer are wished, and one could take its place", 6, 5, grouplog.Options{Voters: 3}, nil, "it is dropped, since fewer voters are desired", "it is dropped, since fewer voters are desired", true},
		{"fewer are wished, and one has to go besides", 6, 5, grouplog.Options{Voters: 3}, func(s *scene) { s.nodes[3].Leaving = true }, "it is dropped, since fewer voters are desired", "it is dropped, since fewer voters are desired", true},
		{"a node leaves besides, and enough are left", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) { s.nodes[3].Leaving = true }, "it is dropped, since a node leaves too and no other can take its place", "it is dropped, since a node leaves too and no other can take its place", true},
		{"the one that could take its place has refused", 4, 3, grouplog.Options{}, func(s *scene) { s.rests[sceneNode(4)] = true }, "node " + sceneNode(4).String() + " did not get a replica in its place, and is asked again", "node " + sceneNode(4).String() + " did not get a replica in its place, and is asked again", false},
	} {
		for _, isLost := range []bool{false, true} {
			s := newScene(t, 3, c.nodes, c.voters, c.opt)
			if c.prepare != nil {
				c.prepare(s)
			}
			s.dead[s.on[2]] = true
			s.lost[2] = isLost
			v := s.survey()
			d := v.Decide() // which begins it
			want := c.waits
			if isLost {
				want = c.lost
			}
			if got := v.Fate(2, isLost, !isLost); got != want {
				t.Errorf("%s, lost %t: %q, want %q", c.name, isLost, got, want)
			}
			if !isLost {
				continue
			}
			dropped := false
			if len(d.Change) > 0 {
				s.change(v, d)
				dropped = !slices.Contains(s.conf.Voters, 2) && replaced(d)[2] == id.Replica(0)
			}
			if dropped != c.drops {
				t.Errorf("%s: dropped %t, change %v, waits %q", c.name, dropped, d.Change, d.Waits)
			}
		}
	}
}
