package commithint

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// hintsAfter returns the hints of a leader whose voters 1 to 3 were sent 9 entries, and have matched some.
func hintsAfter(h *Leader, term, commit uint64, match ...uint64) map[id.Replica]uint64 {
	var voters Voters
	for i, m := range match {
		voters.Add(uint64(i+1), raft.ProgressTypePeer, tracker.Progress{Match: m, Next: 10})
	}
	sent := make(map[id.Replica]uint64)
	h.Advance(&voters, term, commit, func(to id.Replica, index uint64) { sent[to] = index })
	return sent
}

func proposalFrom(follower uint64) *raftpb.Message {
	return &raftpb.Message{From: &follower, Entries: []*raftpb.Entry{{Data: grouplog.EncodeBatch(nil, 1, 1, 0, fixture.Items("a"))}}}
}

func TestEachHintIsSentOnceInATerm(t *testing.T) {
	t.Parallel()
	var h Leader
	h.NoteProposals(proposalFrom(2))
	for i, c := range []struct {
		term, leaderHas, want uint64
	}{{1, 4, 0}, {1, 7, 7}, {1, 7, 0}, {1, 8, 8}, {2, 7, 7}} {
		if sent := hintsAfter(&h, c.term, 4, c.leaderHas, 4, 4); sent[2] != c.want || len(sent) > 1 {
			t.Errorf("step %d: sent %v, want %d to replica 2", i, sent, c.want)
		}
	}
	if h.Reach(2) != 7 || h.Reach(3) != 0 {
		t.Errorf("hints reach %d in their term, and %d in the next", h.Reach(2), h.Reach(3))
	}
	notice := func(to, commit uint64) bool {
		return h.IsRedundant(&raftpb.Message{To: &to, Term: fixture.U64(2), Commit: &commit})
	}
	if !notice(2, 7) || notice(2, 7) || notice(2, 8) || notice(3, 7) {
		t.Error("not exactly the first notice of a hinted commit is left out")
	}
}

func TestHintsGoToProposersAndDistantVoters(t *testing.T) {
	t.Parallel()
	var h Leader
	st, self := fixture.NewTestState(), fixture.NodeN(1)
	centers := map[id.Node]string{self: "a", fixture.NodeN(2): "a", fixture.NodeN(3): "b"}
	h.NoteProposals(proposalFrom(2))
	for i, proposer := range []bool{true, true, false} {
		if h.Tick(st, self, centers); (h.find(2) != nil) != proposer || h.find(3) == nil || h.find(1) != nil {
			t.Errorf("after tick %d hints go to %v", i+1, h.followers)
		}
	}
	delete(centers, fixture.NodeN(3))
	if h.Tick(st, self, centers); !h.IsIdle() {
		t.Errorf("hints still go to %v", h.followers)
	}
}

func TestHintCommitsOnlyForItsLeader(t *testing.T) {
	t.Parallel()
	f := Follower{acked: lastAck{to: 1, term: 2, index: 7}}
	f.OnHint(wire.CommitHint{Term: 2, Index: 9})
	index, relayed := f.Committed()
	status := func(term, lead, commit uint64) raft.BasicStatus {
		return raft.BasicStatus{ID: 3, HardState: &raftpb.HardState{Term: &term, Commit: &commit}, SoftState: raft.SoftState{Lead: lead}}
	}
	if m := f.Heartbeat(status(2, 1, 6), index); m.GetCommit() != 7 || m.GetFrom() != 1 || m.GetTo() != 3 || relayed.Index != 7 {
		t.Errorf("Raft gets %v, and learners %v", m, relayed)
	}
	for _, st := range []raft.BasicStatus{status(3, 1, 6), status(2, raft.None, 6), status(2, 1, 7)} {
		if m := f.Heartbeat(st, index); m != nil {
			t.Errorf("Raft gets %v in %v", m, st)
		}
	}
}
