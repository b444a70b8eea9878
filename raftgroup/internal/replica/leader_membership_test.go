package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
)

// TestCaughtUpByBytes: a few entries are much, if each is as large as a change may be.
func TestCaughtUpByBytes(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]bool{1 << 10: true, 8 << 20: false} {
		g := &Replica{host: new(Runtime), state: fixture.NewTestState()}
		g.tail.SizeFor(128 << 20)
		g.restoreActiveState()
		for g.state.Index = 0; g.state.Index < 20; {
			g.state.Index++
			g.tail.Add(g.state.Index, size)
		}
		caughtUp := func(match uint64) bool {
			return g.leader.hasCaughtUp(&tracker.Progress{State: tracker.StateReplicate, Match: match}, g.state.Index, &g.tail)
		}
		if caughtUp(5) != want || !caughtUp(19) {
			t.Errorf("with entries of %d bytes: 15 behind %t, one behind %t", size, caughtUp(5), caughtUp(19))
		}
	}
}

// TestTokens: a burst at once, then so many a second, and never more after a pause.
func TestTokens(t *testing.T) {
	t.Parallel()
	b := newPlacementLimiter()
	now := time.Unix(1000, 0)
	take := func() (n int) {
		for b.AllowN(now, 1) {
			n++
		}
		return n
	}
	if got := take(); got != placementBurst {
		t.Fatalf("%d at once, want %d", got, placementBurst)
	}
	now = now.Add(time.Second)
	if got := take(); got != placementRefill {
		t.Fatalf("%d after a second, want %d", got, placementRefill)
	}
	now = now.Add(-time.Hour) // a group's step may be behind another's
	if got := take(); got != 0 {
		t.Fatalf("%d by a clock that is behind", got)
	}
	now = now.Add(3 * time.Hour)
	if got := take(); got != placementBurst {
		t.Fatalf("%d after a pause, want %d", got, placementBurst)
	}
}

// TestLearnerIsServedOnceASnapshotListsIt: a learner for which the leader had neither log nor snapshot is offered
// a newer snapshot. It is not to begin anew, though it comes no further while it fetches that.
func TestLearnerIsServedOnceASnapshotListsIt(t *testing.T) {
	t.Parallel()
	s := hostileStage(t, 2) // the second one stands in for the learner
	err := s.inStep(s.nodes[0], func(g *Replica) {
		b := &g.leader.rebalancer
		v := g.leader.view(g, nil)
		v.State = fixture.CutState(t, g.state)
		v.State.Conf = &raftpb.ConfState{Voters: []uint64{1}, Learners: []uint64{2}}
		v.Progress[1] = rebalance.Progress{Replica: 2, IsLearner: true, State: tracker.StateSnapshot}
		b.Plan(v)
		v.Now = v.Now.Add(time.Hour) // it has been stuck since
		for _, learners := range [][]uint64{nil, {2}} {
			meta := &raftpb.SnapshotMetadata{Index: fixture.U64(g.state.Index), Term: fixture.U64(g.rn.term()), ConfState: &raftpb.ConfState{Voters: []uint64{1}, Learners: learners}}
			g.send(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: fixture.U64(1), To: fixture.U64(2), Term: fixture.U64(g.rn.term()), Snapshot: &raftpb.Snapshot{Metadata: meta}})
			if got := b.Plan(v).Unserved[2]; got != (learners == nil) {
				t.Errorf("after a snapshot with the learners %v: unserved %t", learners, got)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
