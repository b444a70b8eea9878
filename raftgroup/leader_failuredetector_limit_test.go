package raftgroup

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"
)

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
