package planner

import (
	"fmt"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

func TestMajorityStaysOnEstablishedNodes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                 string
		voters, wished, want int
		firstEstablished     int // of three, among nine nodes
		internal             bool
	}{
		{"growth", 1, 3, 3, 0, false},
		{"five voters", 3, 5, 5, 0, false},
		{"seven voters wait", 3, 7, 5, 0, false},
		{"the catalog waits", 3, 5, 3, 0, true},
		{"voters move off newcomers", 3, 3, 3, 6, false},
	} {
		for seed := range uint64(12) {
			s := newScene(t, seed, 9, c.voters, grouplog.Options{Voters: uint32(c.wished)})
			s.internal = c.internal
			established := make(map[id.Node]int)
			for i := range s.nodes {
				n := &s.nodes[i]
				n.DataCenter, n.Rack = fmt.Sprint(uint64(i)%(1+seed%3)), ""
				if n.Newcomer = i < c.firstEstablished || i >= c.firstEstablished+3; !n.Newcomer {
					established[n.ID] = 1
				}
			}
			s.settle()
			safe := 0
			for _, n := range s.voterNodes() {
				safe += established[n]
			}
			if len(s.conf.Voters) != c.want || safe <= c.want/2 {
				s.fail("%s: %d of %d voters are established", c.name, safe, len(s.conf.Voters))
			}
			for i := range s.nodes {
				s.nodes[i].Newcomer = false
			}
			if s.settle(); len(s.conf.Voters) != c.wished {
				s.fail("%s: %d voters once all nodes are established", c.name, len(s.conf.Voters))
			}
		}
	}
}

func TestRemovedNodeCountsAsLeft(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ nodes, voters, lost, removed, want int }{
		{4, 3, 1, 1, 3}, {3, 3, 1, 1, 1}, {5, 5, 1, 1, 3}, {5, 5, 2, 1, 3}, {5, 5, 2, 2, 3}, {5, 5, 2, 0, 5},
	} {
		s := newScene(t, 1, c.nodes, c.voters, grouplog.Options{Voters: uint32(c.voters)})
		s.removed = make(map[id.Replica]bool)
		for i := range c.lost {
			r := id.Replica(2 + i)
			s.dead[s.on[r]], s.lost[r], s.removed[r] = true, true, i < c.removed
		}
		s.settle()
		if _, member := s.on[2]; len(s.conf.Voters) != c.want || member == s.removed[2] {
			s.fail("%+v: voters %v", c, s.conf.Voters)
		}
	}
}

// Gossip may list a dead node for a minute after its replacement has joined. The two must not count as two.
func TestNoGrowthBesideASilentVoter(t *testing.T) {
	t.Parallel()
	s := newScene(t, 1, 5, 3, grouplog.Options{Voters: 5})
	s.away[2] = true
	for range 10 {
		clear(s.slow)
		s.step()
	}
	if len(s.conf.Voters) != 3 {
		s.fail("voters %v beside a silent one", s.conf.Voters)
	}
	s.away[2] = false
	if s.settle(); len(s.conf.Voters) != 5 {
		s.fail("voters %v after its return", s.conf.Voters)
	}
}
