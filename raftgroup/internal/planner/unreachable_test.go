package planner

import (
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// unheard has the leader of a scene not hear of a voter whose node lives: for a
// moment, or for as long as a dead one is given.
func unheard(s *scene, r id.Replica, long bool) *View {
	v := s.survey()
	v.Active[r], v.CaughtUp[r], v.Silent[r] = false, false, true
	v.Unreachable = map[id.Replica]bool{r: long}
	return v
}

// TestLeaveBesideAVoterThatIsNotHeard has a voter's node leave, with no other to
// take its place, while the leader does not hear of another voter, whose node lives.
// It waits for that one as for one that comes back; after as long as a dead one is
// given, the group goes on with fewer if those that are heard can lose one more.
// If not, it says what has to be looked at.
func TestLeaveBesideAVoterThatIsNotHeard(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		voters int
		long   bool
		lowers bool
	}{
		{"five, for a moment", 5, false, false},
		{"five, for long", 5, true, true},
		{"three, for a moment", 3, false, false},
		{"three, for long", 3, true, false},
	} {
		s := newScene(t, 3, c.voters, c.voters, grouplog.Options{Voters: uint32(c.voters)})
		s.nodes[c.voters-1].Leaving = true
		v := unheard(s, 2, c.long)
		d := v.Decide()
		if lowers := len(d.Change) > 0; lowers != c.lowers {
			t.Errorf("%s: change %v, waits %q", c.name, d.Change, d.Waits)
		}
		if !c.lowers && !strings.Contains(d.Waits, "waiting for replica 2") || c.long && !c.lowers && !strings.Contains(d.Waits, "does not hear from it") {
			t.Errorf("%s: waits %q", c.name, d.Waits)
		}
		if c.lowers {
			s.change(v, d)
			if slices.Contains(s.conf.Voters, 2) || len(s.conf.Voters) != 3 {
				t.Errorf("%s: voters %v", c.name, s.conf.Voters)
			}
		}
	}
	// Its node is not seen either: it is dead, and will be lost, or comes back.
	s := newScene(t, 3, 5, 5, grouplog.Options{Voters: 5})
	s.nodes[4].Leaving = true
	v := unheard(s, 2, true)
	v.Nodes = slices.DeleteFunc(slices.Clone(v.Nodes), func(n Node) bool { return n.ID == sceneNode(2) })
	if d := v.Decide(); len(d.Change) > 0 || !strings.Contains(d.Waits, "waiting for replica 2") {
		t.Errorf("of one that is not seen: change %v, waits %q", d.Change, d.Waits)
	}
}

// TestFewerVotersBesideOneThatIsNotHeard has an operator wish for fewer voters
// while one is not heard: it is the first to go, after a while.
func TestFewerVotersBesideOneThatIsNotHeard(t *testing.T) {
	t.Parallel()
	for _, long := range []bool{false, true} {
		s := newScene(t, 3, 5, 5, grouplog.Options{Voters: 3})
		v := unheard(s, 2, long)
		d := v.Decide()
		if !long && (len(d.Change) > 0 || !strings.Contains(d.Waits, "waiting for replica 2")) || long && len(d.Change) == 0 {
			t.Errorf("for long %t: change %v, waits %q", long, d.Change, d.Waits)
		}
		if long && len(d.Change) > 0 {
			if s.change(v, d); slices.Contains(s.conf.Voters, 2) {
				t.Errorf("voters %v", s.conf.Voters)
			}
		}
	}
}

// TestLearnerThatIsNoHelpIsNamed has a voter lost, and only a learner to take its
// place of which none is made for now.
func TestLearnerThatIsNoHelpIsNamed(t *testing.T) {
	t.Parallel()
	s := newScene(t, 3, 4, 3, grouplog.Options{})
	s.on[4] = sceneNode(4)
	s.conf.Learners = []uint64{4}
	s.dead[s.on[2]], s.lost[2] = true, true
	v := s.survey()
	v.CaughtUp[4], v.Stuck = false, map[id.Replica]bool{4: true}
	want := "no node can take its place; replica 4 on node " + sceneNode(4).String() + " does not hear the leader, or does not catch up"
	if d := v.Decide(); !strings.HasSuffix(d.Waits, want) || len(d.Place)+len(d.Change) > 0 {
		t.Errorf("waits %q, place %v, change %v", d.Waits, d.Place, d.Change)
	}
}

// TestLearnerThatOnlyRaftHears has gossip not see a learner's node, for good, and
// raft hear of it: it is never lost, and the group grows without it after a while.
func TestLearnerThatOnlyRaftHears(t *testing.T) {
	t.Parallel()
	for _, long := range []bool{false, true} {
		s := newScene(t, 3, 4, 1, grouplog.Options{})
		s.on[2], s.on[3], s.next = sceneNode(2), sceneNode(3), 4
		s.conf.Learners = []uint64{2, 3}
		v := s.survey()
		v.Nodes = slices.DeleteFunc(slices.Clone(v.Nodes), func(n Node) bool { return n.ID == sceneNode(3) })
		v.UnseenLong = map[id.Replica]bool{3: long}
		d := v.Decide()
		if placed := slices.Equal(d.Place, []id.Node{sceneNode(4)}); placed != long || len(d.Change) > 0 || !d.Pending {
			t.Errorf("for long %t: place %v, change %v, open %t", long, d.Place, d.Change, d.Pending)
		}
	}
}

// TestMovePastAStuckLearner has two voters in one data center, and two nodes in a third one.
// The learner on the first of these comes no further: the other one is asked.
func TestMovePastAStuckLearner(t *testing.T) {
	t.Parallel()
	s := newScene(t, 3, 6, 3, grouplog.Options{})
	s.on[3] = sceneNode(4)
	s.step()
	v := s.survey()
	v.CaughtUp[4], v.Stuck = false, map[id.Replica]bool{4: true}
	if d := v.Decide(); len(d.Place) != 1 || d.Place[0] == s.on[4] || v.where[d.Place[0]].DataCenter != "dc2" {
		t.Errorf("beside a learner on %s: place %v, waits %q", s.on[4], d.Place, d.Waits)
	}
}

// TestFewerVotersBesideThoseThatDoNotWrite: two of five are heard of, and come no further.
// Whichever they are, they do not stay.
func TestFewerVotersBesideThoseThatDoNotWrite(t *testing.T) {
	t.Parallel()
	for _, behind := range [][2]id.Replica{{2, 3}, {4, 5}, {2, 5}} {
		s := newScene(t, 3, 5, 5, grouplog.Options{Voters: 3})
		v := s.survey()
		v.Behind = map[id.Replica]bool{behind[0]: true, behind[1]: true}
		s.change(v, v.Decide())
		if slices.ContainsFunc(s.conf.Voters, func(r uint64) bool { return v.Behind[id.Replica(r)] }) {
			t.Errorf("%v are behind, and the voters are %v", behind, s.conf.Voters)
		}
	}
}

// TestGivenUpSpareIsAskedWhileALeaveWaits: it waits for a voter that is not heard, so nothing is lowered
// for now. The spare may have room by now.
func TestGivenUpSpareIsAskedWhileALeaveWaits(t *testing.T) {
	t.Parallel()
	s := newScene(t, 3, 4, 3, grouplog.Options{})
	s.nodes[2].Leaving, s.asked[sceneNode(4)] = true, oftenAsked
	for _, long := range []bool{false, true} {
		if d := unheard(s, 2, long).Decide(); !slices.Equal(d.Place, []id.Node{sceneNode(4)}) || d.NoSpare == long || !strings.Contains(d.Waits, "replica 2") {
			t.Errorf("for long %t: place %v, no spare %t, waits %q", long, d.Place, d.NoSpare, d.Waits)
		}
	}
}
