package raftgroup

import (
	"maps"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestFellowVoters(t *testing.T) {
	t.Parallel()
	self, near, otherNear, far, otherFar, dead := id.Node{1}, id.Node{2}, id.Node{3}, id.Node{4}, id.Node{5}, id.Node{6}
	isAbroad := map[id.Node]bool{self: false, near: false, otherNear: false, far: true, otherFar: true}
	for name, c := range map[string]struct {
		voters, want []id.Node // the first voter leads
	}{
		"under a distant leader":   {[]id.Node{far, self, near, otherFar, dead}, []id.Node{near, otherFar}},
		"under a near leader":      {[]id.Node{near, self, otherNear, far, otherFar}, []id.Node{far, otherFar}},
		"in one data center":       {[]id.Node{near, self, otherNear}, nil},
		"as the leader":            {[]id.Node{self, far, otherFar}, nil},
		"without a vote of itself": {[]id.Node{far, near, otherFar}, nil},
	} {
		st := api.GroupStatus{LeaderNode: c.voters[0], IsLeader: c.voters[0] == self, Voter: slices.Contains(c.voters, self), Voters: map[id.Replica]id.Node{}}
		for i, node := range c.voters {
			st.Voters[id.Replica(i+1)] = node
		}
		fellows := fellowVoters{self: self, isAbroad: isAbroad, nodes: make(map[id.Node]bool)}
		fellows.add(&st)
		if got := slices.SortedFunc(maps.Keys(fellows.nodes), id.Node.Compare); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
