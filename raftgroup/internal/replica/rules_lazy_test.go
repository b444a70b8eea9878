package replica

import (
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// steps runs the steps that are scheduled on a node, and counts them.
func (s *scene) steps(n int) (count int) {
	for s.node(n).host.Step() {
		count++
	}
	return count
}

// syncLog writes what waits for a node's disk, without running a step.
func (s *scene) syncLog(n int) {
	s.t.Helper()
	_, err := s.node(n).log.Flush()
	s.must(err)
}

// stopDisks keeps every log from being written, except by syncLog.
func (s *scene) stopDisks() {
	for _, n := range s.nodes {
		n.still = true
	}
}

func TestCommitTakesNoStepThatChangesNothing(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.pass(time.Second) // ends the commit hints
	s.stopDisks()
	s.write(1, "new")
	acks := s.watch(link{to: 1}, raftpb.MsgAppResp)
	for n := 1; n <= 3; n++ {
		if s.syncLog(n); s.steps(n) != 0 {
			t.Errorf("node %d took a step for its write", n)
		}
		if bytes := s.replica(n).host.Unwritten(); bytes != 0 {
			t.Errorf("node %d counts %d bytes as unwritten", n, bytes)
		}
	}
	if s.deliver(); s.steps(1) != 1 {
		t.Error("the first acknowledgement did not take one step")
	}
	s.expect(1, "first new")
	if s.deliver(); s.steps(1) != 0 {
		t.Error("the second acknowledgement took a step")
	}
	s.settle()
	s.expect(3, "first new")
	if acks.messages != 2 {
		t.Errorf("%d acknowledgements, want one from each follower", acks.messages)
	}
	s.await(time.Second, "the leader sees the second acknowledgement", func() bool { return s.status(1).Match[3] == s.replica(1).lastIndex })
}

func TestFollowerAcknowledgesOnlyWhatIsDurable(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.node(2).still, s.node(3).still = true, true
	s.write(1, "one", "two")
	s.pass(time.Second)
	s.expect(1, "first")
	s.node(2).still = false
	s.settle()
	s.expect(1, "first one two")
}

func TestStoppedFollowerSendsNoPreparedAck(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.stopDisks()
	s.write(1, "new")
	s.must(s.inStep(s.node(2), func(g *Replica) { g.fail(errors.New("broken")) }))
	acks := s.watch(link{from: 2}, raftpb.MsgAppResp)
	s.syncLog(2)
	if s.settle(); acks.messages != 0 {
		t.Error("a replica that has stopped acknowledged an append")
	}
}

// The disks finish in every order, with and without commit hints. No time passes, so no tick brings a missing step.
func TestNoCommitWaitsForATick(t *testing.T) {
	t.Parallel()
	for _, sites := range []string{"aaa", "abc"} {
		s, want := newScene(t, layout{sites: sites}), "first"
		s.stopDisks()
		for proposer := 1; proposer <= 2; proposer++ {
			for _, order := range [][]int{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
				s.write(proposer, "x")
				want += " x"
				for i, n := range order {
					s.syncLog(n)
					if s.settle(); i > 0 {
						s.expect(order[0], want)
						s.expect(n, want)
					}
				}
			}
		}
	}
}

// The leader gets no acknowledgement, so only its hint can commit the change on node 2.
func TestHintCommitsInEitherOrderOfTheWrites(t *testing.T) {
	t.Parallel()
	for _, order := range [][]int{{1, 2}, {2, 1}} {
		s := newScene(t, layout{sites: "abc"})
		s.stopDisks()
		s.holdOnly(link{kind: "answers"})
		s.write(1, "new")
		for _, n := range order {
			s.syncLog(n)
			s.settle()
		}
		s.expect(2, "first new")
	}
}

func TestAckOfAProbedFollowerTakesAStep(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.node(3).still = true
	s.refuseAppends(3, 1, errOffStage)
	s.write(1, "one", "two", "three")
	s.node(3).still = false
	s.settle()
	s.expect(3, "first one two three")
}

func TestAckOfATransferTargetTakesAStep(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.node(3).still = true
	s.write(1, "new")
	s.must(s.inStep(s.node(1), func(g *Replica) { g.rn.TransferLeader(3) }))
	s.settle()
	s.node(3).still = false
	if s.settle(); s.leader() != s.node(3) {
		t.Error("the transfer waits for a tick")
	}
}
