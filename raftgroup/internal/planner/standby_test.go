package planner

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A layout has a letter for each node's site. The first nodes are the voters, and a capital marks a drained node.
func TestDrainedSiteKeepsACopy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		layout   string
		voters   int
		learners []uint64
	}{
		{"aaBa", 3, []uint64{3}},
		{"aaBb", 3, nil}, // the vote stays in the site
		{"aAba", 3, nil},
		{"Ab", 1, []uint64{1}},
	} {
		s := newScene(t, 1, len(c.layout), c.voters, grouplog.Options{})
		sites := map[id.Node]string{}
		for i, letter := range c.layout {
			n := &s.nodes[i]
			n.DataCenter, n.Drained = string(letter|' '), letter < 'a'
			n.NonVoting = n.Drained
			sites[n.ID] = n.DataCenter
		}
		var d Decision
		for range 10 {
			v := s.survey()
			v.Sites = sites
			d = v.Decide()
			for _, n := range d.Place {
				s.on[s.next] = n
				s.conf.Learners = append(s.conf.Learners, uint64(s.next))
				s.next++
			}
			demotesLeader := slices.ContainsFunc(d.Change, func(c *raftpb.ConfChangeSingle) bool { return id.Replica(c.GetNodeId()) == s.lead })
			if d.StayJoint != demotesLeader {
				t.Errorf("%s: StayJoint is %v for %v", c.layout, d.StayJoint, d.Change)
			}
			if len(d.Change) > 0 {
				s.change(v, d)
				if !slices.Equal(s.conf.Learners, c.learners) {
					t.Errorf("%s: after %v the learners are %v, want %v", c.layout, d.Change, s.conf.Learners, c.learners)
				}
			}
			if !slices.Contains(s.conf.Voters, uint64(s.lead)) {
				s.elect()
			}
		}
		if !d.Settled() || int(s.next) != c.voters+2 {
			t.Errorf("%s: the group has not replaced one voter and settled: %+v", c.layout, d)
		}
	}
}
