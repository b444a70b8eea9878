package history

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

// termLog is a log from index 1 on, whose entries have these terms. Their data tells logs apart.
type termLog struct {
	terms []uint64
	data  string
}

func (l termLog) Term(_, index uint64) (uint64, error) {
	if index == 0 || index > uint64(len(l.terms)) {
		return 0, wal.ErrUnavailable
	}
	return l.terms[index-1], nil
}

func (l termLog) EntriesOnce(_, lo, hi, _ uint64) (entries []*raftpb.Entry, _ error) {
	for i := lo; i < hi; i++ {
		entries = append(entries, fixture.Normal(i, l.terms[i-1], []byte(l.data)))
	}
	return entries, nil
}

// viewOf returns the log of a follower that has committed all its entries.
func viewOf(data string, terms ...uint64) Log {
	last := uint64(len(terms))
	h := Load(termLog{terms, data}, 1, nil, wal.GroupState{LastIndex: last})
	return Log{History: &h, Term: terms[last-1], Commit: last, Last: last}
}

// shownBy returns a message as the replica with that log sends it.
func shownBy(l Log, kind raftpb.MessageType, term uint64) *raftpb.Message {
	m := &raftpb.Message{Type: kind.Enum(), Term: &term}
	if kind == raftpb.MsgVote {
		m.Index, m.LogTerm = new(l.Last), new(l.History.Newest().Term)
	}
	l.Show(m, 0)
	return m
}

func TestLoadedHistoryIsTheFollowedOne(t *testing.T) {
	t.Parallel()
	terms := []uint64{1, 1, 1, 3, 4, 4}
	entries, _ := termLog{terms, "a"}.EntriesOnce(1, 1, 7, 0)
	followed := grouplog.HistoryAt(0, 0)
	if record := new(Guard).Extend(&followed, &raft.Ready{Entries: entries}); record != nil {
		t.Error("the record changes without a snapshot")
	}
	if loaded := *viewOf("a", terms...).History; !slices.Equal(loaded, followed) {
		t.Errorf("loaded %v, followed %v", loaded, followed)
	}
}

func TestInstalledSnapshotBringsTheLeadersHistory(t *testing.T) {
	t.Parallel()
	var hg Guard
	l := viewOf("a", 1)
	if ok, _ := hg.Vet(l, shownBy(viewOf("a", 1, 2, 3), raftpb.MsgSnap, 3), fixture.T0); !ok {
		t.Fatal("the offer is refused")
	}
	record := hg.Extend(l.History, &raft.Ready{Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: fixture.U64(3), Term: fixture.U64(3)}}})
	recorded, err := grouplog.DecodeTermHistory(record)
	if s, known := recorded.At(2); err != nil || !known || s.Term != 2 {
		t.Errorf("recorded %v: %v", recorded, err)
	}
}

func TestConflictingLogsAreFound(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		theirs   Log
		conflict uint64
	}{
		"the same log":               {viewOf("a", 1, 1, 2), 0},
		"other terms":                {viewOf("a", 1, 3, 3), 2},
		"the same terms, other data": {viewOf("b", 1, 1, 2), 1},
	} {
		var hg Guard
		own, agree := viewOf("a", 1, 1, 2), c.conflict == 0
		if ok, at := hg.Vet(own, shownBy(c.theirs, raftpb.MsgApp, 4), fixture.T0); ok != agree || at != c.conflict {
			t.Errorf("%s: an append passes: %t, conflict at %d", name, ok, at)
		}
		vote := shownBy(c.theirs, raftpb.MsgVote, 4)
		if ok, at := hg.Vet(own, vote, fixture.T0); !ok || at != c.conflict || (vote.GetIndex() > 0) != agree {
			t.Errorf("%s: a candidate passes: %t, with index %d, conflict at %d", name, ok, vote.GetIndex(), at)
		}
		own.Leads, own.Term = true, 4
		if ok, _ := hg.Vet(own, shownBy(c.theirs, raftpb.MsgHeartbeatResp, 4), fixture.T0); ok != agree {
			t.Errorf("%s: the follower confirms the leader: %t", name, ok)
		}
		if q := own.Judge(&grouppb.ReplicaRequest{History: c.theirs.History.Encode(3)}, 4, 0); (q == nil) != agree || q != nil && q.Index != c.conflict {
			t.Errorf("%s: the leader rules %v", name, q)
		}
	}
}

func TestLostEntriesAreDefendedDuringTheDispute(t *testing.T) {
	t.Parallel()
	var hg Guard
	own, now := viewOf("a", 1, 1), fixture.T0
	d, proven := own.Contradiction(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Term: fixture.U64(1), Commit: fixture.U64(3)})
	if !proven || !hg.Open(d, now) || hg.Open(Dispute{Index: 1}, now) || hg.HasLostUpTo(now) != 3 {
		t.Fatalf("the dispute is %+v", hg.dispute)
	}
	for after, disputed := range map[time.Duration]bool{disputeTime - 1: true, disputeTime: false} {
		vote := shownBy(own, raftpb.MsgVote, 2)
		hg.Vet(own, vote, now.Add(after))
		if ok, _ := hg.Vet(own, shownBy(own, raftpb.MsgApp, 1), now.Add(after)); ok == disputed || (vote.GetIndex() == 0) != disputed {
			t.Errorf("after %v: an append passes: %t, and a candidate with index %d", after, ok, vote.GetIndex())
		}
	}
	leader, req := viewOf("a", 1, 1, 1), &grouppb.ReplicaRequest{History: own.History.Encode(2), LostIndex: 3, LostTerm: 1}
	if q := leader.Judge(req, 1, 3); q == nil || !q.Lost || leader.Judge(req, 1, 2) != nil || leader.Judge(req, 2, 3) != nil {
		t.Errorf("not exactly the leader that counts on the entry finds it lost: %v", q)
	}
}

func TestLargerMembershipWinsARuling(t *testing.T) {
	t.Parallel()
	ruling := func(voters uint32) *grouppb.StandingResponse { return &grouppb.StandingResponse{Voters: voters} }
	if YieldsTo(ruling(1), 3, false) || !YieldsTo(ruling(2), 3, false) || YieldsTo(ruling(3), 3, true) || !YieldsTo(ruling(5), 3, true) {
		t.Error("the wrong side yields")
	}
}
