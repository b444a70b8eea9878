package raftgroup

import (
	"testing"
	"time"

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
