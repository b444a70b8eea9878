package raftgroup

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// TestStoppedOnceIsNotStuck: a learner's node has said that its replica had stopped. It has started again,
// and fetches a snapshot, during which nobody sees it move. Taken for stuck, it would not become a voter
// where one is missing.
func TestStoppedOnceIsNotStuck(t *testing.T) {
	t.Parallel()
	began := time.Now()
	m := memberHealth{since: began, timeout: catchUpTimeout, hangs: true}
	if m.isStuck(began.Add(time.Minute)) {
		t.Error("it is stuck at once")
	}
	if !m.isStuck(began.Add(catchUpTimeout)) {
		t.Error("it is never stuck")
	}
}

// TestPromotedLearnerHasAVotersTime: a large entry is on its way to a learner when that gets the vote.
// It is not given up after the minutes that a learner has.
func TestPromotedLearnerHasAVotersTime(t *testing.T) {
	t.Parallel()
	g := &Group{host: new(Host), activeState: new(activeState), now: time.Unix(1, 0)}
	var b rebalancer
	for _, learner := range []bool{true, false} {
		b.trackProgress(g, 2, &tracker.Progress{Match: 5, IsLearner: learner, State: tracker.StateReplicate}, true, 6)
		if m := b.members[2]; m.isStuck(g.now.Add(2*catchUpTimeout)) != learner {
			t.Errorf("as a learner %t: it may stand still for %s", learner, m.timeout)
		}
	}
}

// TestLearnerIsServedOnceASnapshotListsIt: a learner for which the leader had neither log nor snapshot is offered
// a newer snapshot. It is not to begin anew, though it comes no further while it fetches that.
func TestLearnerIsServedOnceASnapshotListsIt(t *testing.T) {
	t.Parallel()
	s := hostileStage(t, 2) // the second one stands in for the learner
	err := s.inStep(s.nodes[0], func(g *Group) {
		b := &g.leader.rebalancer
		b.trackProgress(g, 2, &tracker.Progress{IsLearner: true, State: tracker.StateSnapshot}, false, g.state.Index)
		for _, learners := range [][]uint64{nil, {2}} {
			meta := &raftpb.SnapshotMetadata{Index: u64(g.state.Index), Term: u64(g.term()), ConfState: &raftpb.ConfState{Voters: []uint64{1}, Learners: learners}}
			g.send(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: u64(1), To: u64(2), Term: u64(g.term()), Snapshot: &raftpb.Snapshot{Metadata: meta}})
			if got := b.members[2].unserved; got != (learners == nil) {
				t.Errorf("after a snapshot with the learners %v: unserved %t", learners, got)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
