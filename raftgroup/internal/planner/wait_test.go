package planner

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// TestLeaveWaitsForASpare has a voter's node leave while the spare node does not
// get a replica, or is not seen: the group does not fall to one voter for that,
// unless the spare one stays away; and it stays awake.
func TestLeaveWaitsForASpare(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		prepare func(*scene, *View)
		lowers  bool
	}{
		{"the spare one rests", func(s *scene, v *View) {
			v.Avoided = map[id.Node]bool{sceneNode(4): true}
		}, false},
		{"the spare one never gets a replica", func(s *scene, v *View) {
			v.Avoided, v.GivenUp = map[id.Node]bool{sceneNode(4): true}, map[id.Node]int{sceneNode(4): oftenAsked}
		}, true},
		{"the spare one is not seen at the moment", func(s *scene, v *View) {
			v.Nodes, v.NoSpareLong = v.Nodes[:3], false
		}, false},
		{"the spare one stays away", func(s *scene, v *View) { v.Nodes = v.Nodes[:3] }, true},
	} {
		s := newScene(t, 3, 4, 3, grouplog.Options{})
		s.nodes[1].Leaving = true
		v := s.survey()
		c.prepare(s, v)
		d := v.Decide()
		if lowers := len(d.Change) > 0; lowers != c.lowers || !lowers && (!d.Pending || d.Waits == "" || len(d.Place) > 0) {
			t.Errorf("%s: place %v, change %v, open %v, waits %q", c.name, d.Place, d.Change, d.Pending, d.Waits)
		}
	}
	s := newScene(t, 3, 5, 5, grouplog.Options{Voters: 5})
	s.nodes[4].Leaving = true
	v := s.survey()
	v.NoSpareLong = false
	if d := v.Decide(); len(d.Change) == 0 {
		t.Errorf("three of five are left, and it waits: %q", d.Waits)
	}
}

// TestLeaveWaitsBetweenTwoAnswers looks at voters right after raft has begun to
// count anew who answers: the wait for a spare node goes on, and does not begin again.
func TestLeaveWaitsBetweenTwoAnswers(t *testing.T) {
	t.Parallel()
	s := newScene(t, 3, 3, 3, grouplog.Options{})
	s.nodes[1].Leaving = true
	v := s.survey()
	v.NoSpareLong = false
	v.Active = map[id.Replica]bool{v.Self: true}
	if d := v.Decide(); !d.NoSpare || len(d.Change) > 0 {
		t.Errorf("alone %v, change %v, waits %q", d.NoSpare, d.Change, d.Waits)
	}
}

// TestLearnerThatIsNotSeenCounts has gossip lose sight of a learner's node:
// another one is made when it is lost, not before.
func TestLearnerThatIsNotSeenCounts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		nodes  int
		voters int
		opt    grouplog.Options
	}{
		{"it is to vote", 4, 1, grouplog.Options{}},
		{"the options wish for it", 9, 3, grouplog.Options{LearnersPerDataCenter: 1}},
	} {
		s := newScene(t, 3, c.nodes, c.voters, c.opt)
		s.settle()
		// As it was one step before the end: with learners, not voters.
		if c.voters == 1 {
			s = newScene(t, 3, c.nodes, 1, c.opt)
			s.on[2], s.on[3], s.next = s.nodes[1].ID, s.nodes[2].ID, 4
			s.conf.Learners = []uint64{2, 3}
		}
		gone := id.Replica(s.conf.Learners[len(s.conf.Learners)-1])
		s.dead[s.on[gone]] = true
		if d := s.survey().Decide(); len(d.Place) > 0 || len(d.Change) > 0 || !d.Pending {
			t.Errorf("%s: not lost, and place %v, change %v, open %v", c.name, d.Place, d.Change, d.Pending)
		}
		s.lost[gone] = true
		if d := s.survey().Decide(); len(d.Place) == 0 {
			t.Errorf("%s: lost, and nothing is placed: %+v", c.name, d)
		}
	}
}

// TestLearnerIsIdleBetweenTwoAnswers looks at a learner that nobody needs right
// after raft has begun to count anew who answers: its idle time goes on. Of one
// that is away for longer nobody knows whether it will be needed.
func TestLearnerIsIdleBetweenTwoAnswers(t *testing.T) {
	t.Parallel()
	s := newScene(t, 3, 4, 3, grouplog.Options{})
	s.on[4] = sceneNode(4)
	s.conf.Learners = []uint64{4}
	v := s.survey()
	v.Active[4], v.CaughtUp[4] = false, false
	if d := v.Decide(); len(d.Surplus) != 1 || len(d.Change) != 1 {
		t.Errorf("surplus %v, change %v", d.Surplus, d.Change)
	}
	v = s.survey()
	v.Active[4], v.CaughtUp[4], v.Silent[4] = false, false, true
	if d := v.Decide(); len(d.Surplus) != 0 || len(d.Change) != 0 {
		t.Errorf("of one that is away: surplus %v, change %v", d.Surplus, d.Change)
	}
}

// TestNodeThatIsLeftAloneIsAskedAgain has the only node for a learner, and the
// only one for a better spread, refuse a replica: the group does not rest before
// it is asked again, since nothing would wake it.
func TestNodeThatIsLeftAloneIsAskedAgain(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		nodes int
		opt   grouplog.Options
	}{
		{"a learner is wished", 6, grouplog.Options{LearnersPerDataCenter: 1}},
		{"a better spread is to be had", 5, grouplog.Options{}},
	} {
		s := newScene(t, 3, c.nodes, 3, c.opt)
		s.nodes[2].DataCenter = "dc0"
		v := s.survey()
		v.MayMove, v.Avoided = false, make(map[id.Node]bool)
		for _, n := range s.nodes[3:] {
			v.Avoided[n.ID] = true
		}
		if d := v.Decide(); !d.Pending || len(d.Place) > 0 {
			t.Errorf("%s: open %t, place %v", c.name, d.Pending, d.Place)
		}
	}
}

// TestLearnerThatDoesNotHearTheLeader has a voter to be replaced, and a learner on
// a live node that the leader has not reached for long: another node gets the voter.
// Where there is no other, the learner is used as soon as it is heard of.
func TestLearnerThatDoesNotHearTheLeader(t *testing.T) {
	t.Parallel()
	for _, spare := range []bool{true, false} {
		nodes := 4
		if spare {
			nodes = 5
		}
		s := newScene(t, 3, nodes, 3, grouplog.Options{})
		s.on[4] = sceneNode(4)
		s.conf.Learners = []uint64{4}
		s.nodes[2].Leaving = true
		v := s.survey()
		v.Active[4], v.CaughtUp[4], v.Silent[4] = false, false, true
		if d := v.Decide(); len(d.Place) > 0 || len(d.Change) > 0 || !d.Pending {
			t.Errorf("spare %t: not heard of for a moment: place %v, change %v, open %t", spare, d.Place, d.Change, d.Pending)
		}
		v = s.survey()
		v.Active[4], v.CaughtUp[4], v.Silent[4], v.Stuck = false, false, true, map[id.Replica]bool{4: true}
		d := v.Decide()
		if spare && !slices.Equal(d.Place, []id.Node{sceneNode(5)}) {
			t.Errorf("not heard of for long: place %v, change %v, waits %q", d.Place, d.Change, d.Waits)
		}
		if !spare && len(d.Place) > 0 {
			t.Errorf("no other node: place %v", d.Place)
		}
		if d := s.survey().Decide(); len(replaced(d)) != 1 || replaced(d)[3] != 4 {
			t.Errorf("spare %t: heard of again: replaces %v, waits %q", spare, replaced(d), d.Waits)
		}
	}
}

// TestPlacesBeyondThoseThatRefuse: the node that is first in line has refused again and again, and its rest is
// over. With many such nodes one of them always is: so another one is asked.
func TestPlacesBeyondThoseThatRefuse(t *testing.T) {
	t.Parallel()
	s := newScene(t, 3, 12, 1, grouplog.Options{Voters: 1, LearnersPerDataCenter: 1})
	first := s.survey().Decide().Place
	s.asked[first[0]] = oftenAsked
	if next := s.survey().Decide().Place; len(next) != len(first) || slices.Contains(next, first[0]) {
		t.Errorf("asks %v, and then %v", first, next)
	}
}

// replaced maps the voter that a decision replaces to its replacement.
func replaced(d Decision) map[id.Replica]id.Replica {
	if len(d.Change) != 2 || d.Change[0].GetType() != raftpb.ConfChangeAddNode || d.Change[1].GetType() == raftpb.ConfChangeAddNode {
		return nil
	}
	return map[id.Replica]id.Replica{id.Replica(d.Change[1].GetNodeId()): id.Replica(d.Change[0].GetNodeId())}
}
