package planner

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// TestDecideStories tells what is decided in the cases that users meet.
func TestDecideStories(t *testing.T) {
	t.Parallel()
	voters := func(s *scene) (out []int) {
		for _, r := range s.conf.Voters {
			n := s.on[id.Replica(r)]
			out = append(out, int(binary.BigEndian.Uint64(n[8:])))
		}
		slices.Sort(out)
		return out
	}
	for _, c := range []struct {
		name     string
		nodes    int
		voters   int
		opt      grouplog.Options
		prepare  func(*scene)
		want     []int
		learners int
		waits    string
	}{
		{"three nodes grow to three voters", 3, 1, grouplog.Options{}, func(*scene) {}, []int{1, 2, 3}, 0, ""},
		{"two nodes: a voter and a learner", 2, 1, grouplog.Options{}, func(*scene) {}, []int{1}, 1, "too few nodes"},
		{"a lost voter is replaced", 4, 3, grouplog.Options{}, func(s *scene) { s.dead[sceneNode(2)], s.lost[2] = true, true }, []int{1, 3, 4}, 0, ""},
		{"a voter that died just now is not", 4, 3, grouplog.Options{}, func(s *scene) { s.dead[sceneNode(2)] = true }, []int{1, 2, 3}, 0, ""},
		{"a lost voter without a candidate stays", 3, 3, grouplog.Options{}, func(s *scene) { s.dead[sceneNode(2)], s.lost[2] = true, true }, []int{1, 2, 3}, 0, "no node can take its place"},
		{"a ghost is replaced on its own node", 3, 3, grouplog.Options{}, func(s *scene) { s.lost[2] = true }, []int{1, 2, 3}, 0, ""},
		{"two of five lost", 7, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			for _, n := range []int{2, 4} {
				s.dead[sceneNode(n)], s.lost[id.Replica(n)] = true, true
			}
		}, []int{1, 3, 5, 6, 7}, 0, ""},
		{"three do not grow to five, of which one is dead", 5, 3, grouplog.Options{Voters: 5}, func(s *scene) { s.dead[sceneNode(2)] = true }, []int{1, 2, 3}, 2, "waiting for replica 2"},
		{"a leaving node is replaced", 4, 3, grouplog.Options{}, func(s *scene) { s.nodes[1].Leaving = true }, []int{1, 3, 4}, 0, ""},
		{"the leader's node leaves", 4, 3, grouplog.Options{}, func(s *scene) { s.nodes[0].Leaving = true }, []int{2, 3, 4}, 0, ""},
		{"three nodes, one leaves: one voter, one learner", 3, 3, grouplog.Options{}, func(s *scene) { s.nodes[2].Leaving = true }, []int{1}, 1, "too few nodes"},
		{"five voters, one leaves: three and a learner", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) { s.nodes[4].Leaving = true }, []int{1, 2, 3}, 1, "too few nodes"},
		{"one leaves while one is dead: the number stays", 3, 3, grouplog.Options{}, func(s *scene) {
			s.nodes[2].Leaving, s.dead[sceneNode(2)] = true, true
		}, []int{1, 2, 3}, 0, "waiting for replica 2"},
		{"a lone voter leaves", 2, 1, grouplog.Options{Voters: 1}, func(s *scene) { s.nodes[0].Leaving = true }, []int{2}, 0, ""},
		{"the last node leaves", 1, 1, grouplog.Options{}, func(s *scene) { s.nodes[0].Leaving = true }, []int{1}, 0, "no node can take its place"},
		{"the nodes of all voters leave", 6, 3, grouplog.Options{}, func(s *scene) {
			for i := range 3 {
				s.nodes[i].Leaving = true
			}
		}, []int{4, 5, 6}, 0, ""},
		{"an operator has it moved elsewhere", 6, 3, grouplog.Options{}, func(s *scene) {
			for i := range 3 {
				s.nodes[i].DataCenter = "old"
			}
			s.opt.PinnedDataCenters = []string{"dc0", "dc1", "dc2"}
		}, []int{4, 5, 6}, 0, ""},
		{"one of two in the wrong place leads, and its node leaves: that goes first", 4, 3, grouplog.Options{}, func(s *scene) {
			s.nodes[0].Leaving = true
			for i := range 3 {
				s.nodes[i].DataCenter = "old"
			}
			s.opt.PinnedDataCenters = []string{"dc0"}
		}, []int{2, 3, 4}, 0, "the options do not allow it on node 00000000000000000000000002: no node can take its place; the structure is pinned to dc0"},
		{"a node leaves, and another voter is not where it should be", 3, 3, grouplog.Options{}, func(s *scene) {
			s.nodes[2].Leaving = true
			s.opt.PinnedDataCenters = []string{"dc0"}
		}, []int{1}, 0, "1 of 3 desired voters: too few nodes"},
		{"a node leaves, and all voters are not where they should be", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			s.nodes[0].Leaving = true
			s.opt.PinnedDataCenters = []string{"elsewhere"}
		}, []int{2, 3, 4}, 0, "no node can take its place; the structure is pinned to elsewhere"},
		{"one of five leaves while one is lost: three", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			s.nodes[4].Leaving, s.dead[sceneNode(2)], s.lost[2] = true, true, true
		}, []int{1, 3, 4}, 0, "3 of 5 desired voters: too few nodes"},
		{"two of five leave while one is lost: none of three could be lost", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			s.nodes[3].Leaving, s.nodes[4].Leaving, s.dead[sceneNode(2)], s.lost[2] = true, true, true, true
		}, []int{1, 2, 3, 4, 5}, 0, "replica 2 is lost, because node 00000000000000000000000002 is down or has lost its log: no node can take its place"},
		{"one of three leaves while one is lost: it waits", 3, 3, grouplog.Options{}, func(s *scene) {
			s.nodes[2].Leaving, s.dead[sceneNode(2)], s.lost[2] = true, true, true
		}, []int{1, 2, 3}, 0, "replica 2 is lost, because node 00000000000000000000000002 is down or has lost its log: no node can take its place"},
		{"the same, and an operator wishes for one", 3, 3, grouplog.Options{}, func(s *scene) {
			s.nodes[2].Leaving, s.dead[sceneNode(2)], s.lost[2] = true, true, true
			s.opt.Voters = 1
		}, []int{1}, 0, ""},
		{"two of five are lost, and an operator wishes for three", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			for _, n := range []int{2, 4} {
				s.dead[sceneNode(n)], s.lost[id.Replica(n)] = true, true
			}
			s.opt.Voters = 3
		}, []int{1, 3, 5}, 0, ""},
		{"three of seven are lost, and an operator wishes for five: one lost one stays", 7, 7, grouplog.Options{Voters: 7}, func(s *scene) {
			for _, n := range []int{2, 4, 6} {
				s.dead[sceneNode(n)], s.lost[id.Replica(n)] = true, true
			}
			s.opt.Voters = 5
		}, []int{1, 2, 3, 5, 7}, 0, "replica 2 is lost, because node 00000000000000000000000002 is down or has lost its log: no node can take its place"},
		{"one is lost, a spare is there, and an operator wishes for fewer: nothing is copied", 6, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			s.dead[sceneNode(2)], s.lost[2] = true, true
			s.opt.Voters = 3
		}, []int{1, 3, 5}, 0, ""},
		{"an operator wishes for fewer, and elsewhere: a spare one there comes first", 6, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			for i := range 5 {
				s.nodes[i].DataCenter = "old"
			}
			s.opt.Voters, s.opt.PinnedDataCenters = 1, []string{"dc2"}
		}, []int{6}, 0, ""},
		{"an operator wishes for fewer, and where there is no node", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			s.opt.Voters, s.opt.PinnedDataCenters = 3, []string{"elsewhere"}
		}, []int{1, 2, 3}, 0, "no node can take its place; the structure is pinned to elsewhere"},
		{"the lost one's data center is not allowed any more, and one voter is wished", 4, 3, grouplog.Options{}, func(s *scene) {
			s.dead[sceneNode(2)], s.lost[2], s.dead[sceneNode(4)] = true, true, true
			s.opt.Voters, s.opt.PinnedDataCenters = 1, []string{"dc0", "dc2"}
		}, []int{1}, 0, ""},
		{"two of five leave, no other node is there, one is lost, and an operator wishes for three", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) {
			s.nodes[3].Leaving, s.nodes[4].Leaving, s.dead[sceneNode(2)], s.lost[2] = true, true, true, true
			s.opt.Voters = 3
		}, []int{1}, 1, "1 of 3 desired voters: too few nodes"},
		{"an operator wishes for fewer", 5, 5, grouplog.Options{Voters: 5}, func(s *scene) { s.opt.Voters = 3 }, []int{1, 3, 5}, 0, ""},
		{"a better spread is used", 6, 3, grouplog.Options{}, func(s *scene) {
			for i := range 3 {
				s.nodes[i].DataCenter = "dc0"
			}
		}, nil, 0, ""},
		{"fewer data centers are wished", 6, 3, grouplog.Options{DataCenters: 2}, func(*scene) {}, nil, 0, ""},
		{"fewer data centers are wished, and all voters are in others", 6, 3, grouplog.Options{DataCenters: 1}, func(s *scene) {
			for i := range 3 {
				s.nodes[i].DataCenter, s.nodes[i+3].DataCenter = fmt.Sprint("small", i), "large"
			}
		}, []int{4, 5, 6}, 0, ""},
		{"two data centers are wished and there, and a third one joins", 9, 3, grouplog.Options{DataCenters: 2}, func(s *scene) {
			for i := range s.nodes {
				s.nodes[i].DataCenter = []string{"A", "A", "B", "C", "C", "C", "C", "C", "C"}[i]
			}
		}, []int{1, 2, 3}, 0, ""},
		{"the leader is to be in another data center, and one is wished", 6, 3, grouplog.Options{DataCenters: 1, PreferredDataCenter: "new"}, func(s *scene) {
			for i := range s.nodes {
				s.nodes[i].DataCenter = []string{"old", "new"}[i/3]
			}
		}, []int{4, 5, 6}, 0, ""},
		{"a learner that nobody needs goes", 4, 3, grouplog.Options{}, func(s *scene) {
			s.on[4], s.next = s.nodes[3].ID, 5
			s.conf.Learners = []uint64{4}
		}, []int{1, 2, 3}, 0, ""},
		{"a learner that somebody uses stays", 4, 3, grouplog.Options{}, func(s *scene) {
			s.on[4], s.next, s.busy[s.nodes[3].ID] = s.nodes[3].ID, 5, true
			s.conf.Learners = []uint64{4}
		}, []int{1, 2, 3}, 1, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, 3, c.nodes, c.voters, c.opt)
			c.prepare(s)
			s.settle()
			d := s.survey().Decide()
			if got := voters(s); c.want != nil && !slices.Equal(got, c.want) {
				s.fail("voters on %v, want %v", got, c.want)
			}
			if c.want == nil {
				wish := cmp.Or(int(c.opt.DataCenters), 3)
				if spread := placement.SpreadOf(s.voterNodes(), s.places()); spread.DataCenters != wish {
					s.fail("spread %s", spread)
				}
			}
			if len(s.conf.Learners) != c.learners || !strings.Contains(d.Waits, c.waits) || (c.waits == "") != (d.Waits == "") {
				s.fail("%d learners, want %d; waits %q, want %q", len(s.conf.Learners), c.learners, d.Waits, c.waits)
			}
		})
	}
}

// TestSpreadWithinTheWishedDataCenters: three of five voters are in one of three data centers, as many as are wished, and
// a fourth comes. Where the plan then is better, no single move is: it makes four data centers, or gains nothing.
func TestSpreadWithinTheWishedDataCenters(t *testing.T) {
	t.Parallel()
	moved := 0
	for seed := range uint64(50) {
		s := newScene(t, seed, 7, 5, grouplog.Options{Voters: 5, DataCenters: 3})
		for i, center := range []string{"a", "a", "a", "b", "c", "d", "d"} {
			s.nodes[i].DataCenter, s.nodes[i].Rack = center, fmt.Sprint(i)
		}
		born := s.standing()
		s.runOut()
		v := s.survey()
		v.Decide()
		if spread := placement.SpreadOf(s.voterNodes(), s.places()); spread.DataCenters != 3 || placement.Better(s.voterNodes(), v.plan.Voters, s.places()) {
			s.fail("it rests with %s, and the plan has %s", spread, placement.SpreadOf(v.plan.Voters, s.places()))
		}
		if s.standing() != born {
			moved++
		}
	}
	if moved == 0 {
		t.Error("no voter has moved: the test says nothing")
	}
}

// TestWishForDataCentersThatAreNotThere: it is said, and the group may rest.
func TestWishForDataCentersThatAreNotThere(t *testing.T) {
	t.Parallel()
	for says, opt := range map[string]grouplog.Options{
		"voters in 3 of 5 desired data centers":   {Voters: 5, DataCenters: 5},
		"no voter in data center atlantis, where": {Voters: 5, PreferredDataCenter: "atlantis"},
	} {
		s := newScene(t, 1, 5, 5, opt)
		s.runOut()
		if d := s.survey().Decide(); !strings.Contains(d.Waits, says) || !d.Settled() {
			t.Errorf("it waits %q, want %q; settled: %t", d.Waits, says, d.Settled())
		}
	}
}

// TestSpreadWithFewerNodesThanWishedVoters: five are wished, as by the catalog, and the fourth node is the first in its data
// center. It makes no odd number, but a better three. Not so where one data center is wished; and the
// voter of two nodes stays, beside its only copy.
func TestSpreadWithFewerNodesThanWishedVoters(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		s := newScene(t, seed, 4, 3, grouplog.Options{Voters: 5})
		for i, center := range []string{"a", "a", "b", "c"} {
			s.nodes[i].DataCenter = center
		}
		s.runOut()
		if spread := placement.SpreadOf(s.voterNodes(), s.places()); spread.DataCenters != 3 {
			s.fail("it rests with %s", spread)
		}
		confined := newScene(t, seed, 4, 3, grouplog.Options{Voters: 5, DataCenters: 1})
		for i, center := range []string{"a", "a", "a", "b"} {
			confined.nodes[i].DataCenter = center
		}
		for _, s := range []*scene{confined, newScene(t, seed, 2, 1, grouplog.Options{PreferredDataCenter: "dc1"})} {
			born := s.standing()
			if s.runOut(); s.standing() != born {
				s.fail("a voter has moved")
			}
		}
	}
}

// TestNoMovesTowardsANodeThatRefuses: one data center is wished, and another one has more racks than that of the voters,
// but one of its nodes refuses. Each time that is asked again, the plan is there; and whenever it rests, here.
func TestNoMovesTowardsANodeThatRefuses(t *testing.T) {
	t.Parallel()
	asked := 0
	for seed := range uint64(30) {
		s := newScene(t, seed, 6, 3, grouplog.Options{DataCenters: 1})
		for i := range 3 {
			s.nodes[i].DataCenter, s.nodes[i].Rack = "a", "one"
			s.nodes[3+i].DataCenter, s.nodes[3+i].Rack = "c", fmt.Sprint(i)
		}
		refuses := s.nodes[3+seed%3].ID
		s.deny[refuses] = true
		born := s.standing()
		if s.runOut(); s.standing() != born {
			s.fail("a voter has moved")
		}
		asked += s.asked[refuses]
	}
	if asked == 0 {
		t.Error("the node was never asked: the test says nothing")
	}
}

// TestMovesGiveNoDataCenterTheMajority: five voters in four data centers are to be in three. Neither before nor
// afterwards does the loss of one stop them, nor may it on the way.
func TestMovesGiveNoDataCenterTheMajority(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		s := newScene(t, seed, 8, 5, grouplog.Options{Voters: 5, DataCenters: 3})
		for i, center := range []string{"a", "a", "b", "c", "d", "a", "e", "e"} {
			s.nodes[i].DataCenter, s.nodes[i].Rack = center, fmt.Sprint(i)
		}
		for clear(s.slow); s.step(); clear(s.slow) {
			if spread := placement.SpreadOf(s.voterNodes(), s.places()); spread.PairsInDataCenter > 2 { // three in one are three pairs
				s.fail("one data center has the majority")
			}
		}
		if spread := placement.SpreadOf(s.voterNodes(), s.places()); spread.DataCenters != 3 {
			s.fail("it rests with %s", spread)
		}
	}
}
