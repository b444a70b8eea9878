package replica

import (
	"context"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// expectNoStaleRead fails if the reader gets a read index below the change "new", which the writer has received.
// The read may wait or fail.
func (s *scene) expectNoStaleRead(reader, writer int) {
	s.t.Helper()
	s.awaitState(time.Second, writer, "first new")
	written := s.replica(writer).Source().Applied()
	if index, answered := s.readIndex(reader); answered && index < written {
		s.t.Errorf("stale read: node %d reads %q at index %d, after node %d has received entry %d", reader, s.state(reader), index, writer, written)
	}
}

func (s *scene) readIndex(n int) (index uint64, answered bool) {
	answered = *s.call(n, func(ctx context.Context) error {
		point, err := s.replica(n).Source().ReadIndex(ctx)
		index = point.Index
		return err
	})
	return index, answered
}

// This is the shortcut that the other tests in this file restrict.
func TestReadOfOneOfThreeVotersNeedsNoHeartbeat(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.holdOnly(link{})
	if index, answered := s.readIndex(2); !answered || index != s.replica(1).Source().Applied() {
		t.Errorf("answered: %t, with index %d", answered, index)
	}
}

func TestTwoOfFiveVotersConfirmNoRead(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaaaa"})
	s.isolate(1, 2)
	s.elect(3, 4, 5)
	s.write(3, "new")
	s.expectNoStaleRead(2, 3)
}

func TestLearnerConfirmsNoRead(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaaa", voters: 3})
	s.isolate(1, 4)
	s.elect(2, 3)
	s.write(2, "new")
	s.expectNoStaleRead(4, 2)
}

// Five voters shrink to three. Nodes 1 and 2 are a majority of the three, but the others have not learned that
// the change is committed, and are a majority of the five.
func TestIncomingVotersAloneConfirmNoRead(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaaaa"})
	s.holdOnly(link{kind: "answers"})
	s.must(s.inStep(s.node(1), func(g *Replica) {
		s.must(g.rn.ProposeConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{
			planner.SingleChange(raftpb.ConfChangeAddLearnerNode, 4), planner.SingleChange(raftpb.ConfChangeAddLearnerNode, 5),
		}}))
	}))
	s.settle()
	s.holdOnly(link{from: 1})
	if !s.status(1).Joint {
		t.Fatal("the leader's configuration is not joint")
	}
	s.isolate(1, 2)
	s.holdOnly(link{kind: "appends"})
	s.elect(3, 4, 5)
	s.write(3, "new")
	s.loseHeld() // the next append commits the change together with the leader's first entry
	s.holdOnly()
	s.expectNoStaleRead(2, 3)
}

// The new leader has the change, but does not know that its predecessor has committed it.
func TestNewLeaderServesNoReadBeforeItCommits(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.holdOnly(link{kind: "answers"}, link{kind: "hints"})
	s.write(1, "new")
	s.holdOnly(link{from: 1}, link{to: 2, kind: "answers"})
	s.isolate(1)
	s.elect(2, 3)
	s.expectNoStaleRead(3, 1)
}

// Node 1 has acknowledged its successor's entries and applied none. Node 2 still takes it for the leader.
func TestFormerLeaderServesNoRead(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.holdOnly(link{to: 2}, link{from: 3, kind: "appends"})
	s.must(s.inStep(s.node(1), func(g *Replica) { g.rn.TransferLeader(3) }))
	s.settle()
	s.write(3, "new")
	s.loseHeld()
	s.holdOnly(link{to: 2}, link{kind: "answers"})
	s.pass(2 * sceneTick)
	s.holdOnly(link{to: 2}, link{to: 1})
	s.expectNoStaleRead(2, 3)
}

// Node 2 has applied a change on a commit hint, before the leader knows that it is committed.
func TestReadCoversHintedEntries(t *testing.T) {
	t.Parallel()
	for _, reader := range []int{1, 3} {
		s := newScene(t, layout{sites: "aaa"})
		s.holdOnly(link{kind: "answers"})
		s.write(2, "new")
		s.expectNoStaleRead(reader, 2)
	}
}
