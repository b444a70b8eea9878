package planner

import (
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// movingView has voters 1 to 3 and learner 4 in one data center, each in its own rack. Voter 2 moves to the learner.
func movingView(t *testing.T) *View {
	s := newScene(t, 1, 4, 3, grouplog.Options{Voters: 3})
	for i := range s.nodes {
		s.nodes[i].DataCenter, s.nodes[i].Rack = "dc", s.nodes[i].ID.String()
	}
	s.on[4], s.conf.Learners = sceneNode(4), []uint64{4}
	v := s.survey()
	v.Unneeded, v.Misplaced, v.MayMove = nil, nil, false
	v.Move = Move{From: sceneNode(2), To: sceneNode(4)}
	return v
}

func TestMoveSwapsVoters(t *testing.T) {
	for _, old := range []id.Replica{1, 2} {
		for subscribed, fate := range map[bool]raftpb.ConfChangeType{false: raftpb.ConfChangeRemoveNode, true: raftpb.ConfChangeAddLearnerNode} {
			v := movingView(t)
			v.Move.From, v.InUse[v.Members[old]] = v.Members[old], subscribed
			want := []*raftpb.ConfChangeSingle{SingleChange(raftpb.ConfChangeAddNode, 4), SingleChange(fate, old)}
			if d := v.Decide(); !reflect.DeepEqual(d.Change, want) || d.StayJoint != (old == v.Self) {
				t.Errorf("voter %d, subscribed %t: %+v", old, subscribed, d)
			}
		}
	}
}

// If Raft left the joint configuration by itself, the leader would step down before the new voter could take over.
func TestOnlyVoterThatLeavesStaysJoint(t *testing.T) {
	s := newScene(t, 1, 2, 1, grouplog.Options{})
	s.on[2], s.conf.Learners, s.nodes[0].Leaving = sceneNode(2), []uint64{2}, true
	v := s.survey()
	v.HasWritten = map[id.Replica]bool{2: true}
	want := []*raftpb.ConfChangeSingle{SingleChange(raftpb.ConfChangeAddNode, 2), SingleChange(raftpb.ConfChangeRemoveNode, 1)}
	if d := v.Decide(); !reflect.DeepEqual(d.Change, want) || !d.StayJoint {
		t.Errorf("%+v", d)
	}
}

func TestMoveWaitsOrYields(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*View)
		waits  bool
	}{
		"target is catching up":   {func(v *View) { v.CaughtUp[4] = false }, true},
		"voter has not answered":  {func(v *View) { v.Active[3] = false }, true},
		"voter is silent":         {func(v *View) { v.Silent[3] = true }, false},
		"voter is behind":         {func(v *View) { v.Behind = map[id.Replica]bool{3: true} }, false},
		"target is down":          {func(v *View) { v.Nodes = v.Nodes[:3] }, false},
		"target is non-voting":    {func(v *View) { v.Nodes[3].NonVoting = true }, false},
		"target refused":          {func(v *View) { v.Avoided[v.Move.To] = true }, false},
		"shared rack":             {func(v *View) { v.Nodes[3].Rack = v.Nodes[0].Rack }, false},
		"other data center":       {func(v *View) { v.Nodes[1].DataCenter, v.Nodes[2].DataCenter, v.Nodes[3].DataCenter = "a", "b", "c" }, false},
		"majority on newcomers":   {func(v *View) { v.Nodes[2].Newcomer, v.Nodes[3].Newcomer = true, true }, false},
		"fewer voters are wanted": {func(v *View) { v.Options.Voters = 1 }, false},
	} {
		v := movingView(t)
		c.change(v)
		if d := v.Decide(); d.Moving != c.waits || len(d.Change) > 0 || d.Transfer != 0 {
			t.Errorf("%s: %+v", name, d)
		}
	}
}
