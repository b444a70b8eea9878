package history

import (
	"math"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// Raft assumes that disks never forget. When one does, because it was restored from an image or
// lost synced writes, two replicas can commit different entries at one index, or a leader can
// count on entries that its follower no longer has. Raft does not notice either.
//
// The checks here keep such replicas from voting for, following or confirming each other. Each
// tests something that holds in Raft however messages are delayed, duplicated or reordered, and
// none involves time. A failed check proves a conflict, but not which side is the group. So it
// only rejects the message and asks the leader: see replica/quarantine.go.

// disputeTime is how long a replica stays in a dispute after the last evidence. It covers several
// elections, so that a leader that still has the lost entries is elected first.
const disputeTime = 10 * time.Second

// Dispute is a conflict on which no leader has ruled yet. Owned by the step.
type Dispute struct {
	Node  id.Node
	Index uint64 // the logs differ at or before it
	Term  uint64 // in which the peer leads; 0: it does not
	Lost  bool   // the peer counts on this replica for the entry at Index, which it lacks
	until time.Time
}

// Guard compares this replica's history with what other replicas show of theirs.
type Guard struct {
	dispute        Dispute
	offeredHistory grouplog.TermHistory // of the leader whose snapshot is being fetched
}

// InDispute reports whether a conflict waits for a ruling.
func (hg *Guard) InDispute(now time.Time) bool { return now.Before(hg.dispute.until) }

// Dispute returns the last dispute. It is current only while InDispute.
func (hg *Guard) Dispute() Dispute { return hg.dispute }

// Settle ends the dispute, after a leader has ruled that the replica agrees with its group.
func (hg *Guard) Settle() { hg.dispute = Dispute{} }

// HasLostUpTo is the index of a committed entry that this replica has acknowledged and lost, or 0.
func (hg *Guard) HasLostUpTo(now time.Time) uint64 {
	if !hg.dispute.Lost || !hg.InDispute(now) {
		return 0
	}
	return hg.dispute.Index
}

// Vet reports whether raft may step a message, and where that contradicts the log, or 0.
func (hg *Guard) Vet(l Log, m *raftpb.Message, now time.Time) (ok bool, conflict uint64) {
	switch m.GetType() {
	case raftpb.MsgPreVote, raftpb.MsgVote:
		return true, hg.vetCandidate(l, m, now)
	case raftpb.MsgApp, raftpb.MsgSnap:
		if m.GetTerm() == hg.dispute.Term && hg.InDispute(now) {
			return false, 0 // it may follow one that was rejected, and match by index and term alone
		}
		conflict = hg.leaderConflict(l, m)
	case raftpb.MsgHeartbeat:
		if m.GetTerm() == l.LedTerm { // two leaders in one term
			conflict = max(l.History.Newest().First, 1)
		}
	case raftpb.MsgHeartbeatResp:
		p := Position{Index: m.GetCommit(), term: m.GetLogTerm(), mark: m.GetVote()}
		if l.leadsIn(m.GetTerm()) && l.Lacks(p) {
			conflict = p.Index
		}
	}
	return conflict == 0, conflict
}

// vetCandidate makes raft refuse its vote to a candidate that lacks committed entries. Raft
// compares only the ends of the logs, and another history may have the higher term.
func (hg *Guard) vetCandidate(l Log, m *raftpb.Message, now time.Time) (conflict uint64) {
	theirs, theirCommit := shownHistory(m)
	if theirs == nil {
		theirs = grouplog.HistoryAt(m.GetIndex(), m.GetLogTerm())
	}
	// Uncommitted entries that differ are normal, but such a candidate could not win anyway.
	if l.History.Conflict(l.Commit, theirs, math.MaxUint64) != 0 || m.GetIndex() < hg.HasLostUpTo(now) {
		m.Index, m.LogTerm = nil, nil
	}
	return l.History.Conflict(l.Commit, theirs, theirCommit)
}

// leaderConflict returns where an append or a snapshot offer contradicts this replica's log, or 0.
func (hg *Guard) leaderConflict(l Log, m *raftpb.Message) uint64 {
	complete := m.GetTerm() >= l.Term // such a leader has all that is committed here
	if theirs, final := shownHistory(m); theirs != nil {
		if complete {
			final = math.MaxUint64
		}
		at := l.History.Conflict(l.Commit, theirs, final)
		if at == 0 && m.GetType() == raftpb.MsgSnap {
			hg.offeredHistory = theirs
		} else if at == 0 {
			l.History.Inherit(theirs)
		}
		return at
	}
	if md := m.GetSnapshot().GetMetadata(); md != nil {
		return l.History.Conflict(l.Commit, grouplog.HistoryAt(md.GetIndex(), md.GetTerm()), md.GetIndex())
	}
	if !complete || m.GetIndex() > l.Commit {
		return 0
	}
	if l.Lacks(Position{Index: m.GetIndex(), term: m.GetLogTerm()}) {
		return m.GetIndex()
	}
	for _, e := range m.GetEntries() {
		if e.GetIndex() > l.Commit {
			break
		}
		if l.Lacks(Position{Index: e.GetIndex(), term: e.GetTerm()}) {
			return e.GetIndex()
		}
	}
	return 0
}

// Contradiction returns the dispute that a message proves which wire.OwnLog has rejected, if there is one.
func (l Log) Contradiction(m *raftpb.Message) (Dispute, bool) {
	switch {
	case m.GetType() == raftpb.MsgHeartbeat: // a leader tells a follower only of commits that it has acknowledged
		return DisputeOver(m, m.GetCommit(), true), true
	case m.GetType() == raftpb.MsgAppResp && l.leadsIn(m.GetTerm()):
		return DisputeOver(m, m.GetIndex(), false), true
	}
	return Dispute{}, false
}

// DisputeOver returns the dispute with the sender of a message.
func DisputeOver(m *raftpb.Message, index uint64, lost bool) Dispute {
	d := Dispute{Index: index, Lost: lost}
	if wire.IsFromLeader(m) {
		d.Term = m.GetTerm()
	}
	return d
}

// Open begins or prolongs a dispute, and reports whether it did.
func (hg *Guard) Open(d Dispute, now time.Time) bool {
	if d.Term == 0 && hg.InDispute(now) && hg.dispute.Term != 0 {
		return false // the conflict with a leader says more
	}
	d.until = now.Add(disputeTime)
	hg.dispute = d
	return true
}

// Judge rules on the log that a replica has described; nil: it agrees with the group. The caller has
// confirmed this leader since the question arrived, so its log has all that the replica had committed.
// match is how far the replica has acknowledged that log in the current term.
func (l Log) Judge(req *grouppb.ReplicaRequest, term, match uint64) *grouppb.Quarantine {
	theirs, err := grouplog.DecodeTermHistory(req.History)
	if err != nil || theirs == nil {
		return nil
	}
	switch at := l.History.Conflict(math.MaxUint64, theirs, req.History.Commit); {
	case at != 0:
		return &grouppb.Quarantine{Index: at}
	case req.History.Commit > l.Last:
		return &grouppb.Quarantine{Index: l.Last + 1}
	case req.LostIndex > theirs.Newest().Last && req.LostTerm == term && match >= req.LostIndex:
		// The leader of a later term starts without assumptions, and simply sends the entries again.
		return &grouppb.Quarantine{Index: req.LostIndex, Lost: true}
	}
	return nil
}

// YieldsTo reports whether a leader's ruling binds a replica that knows so many voters. A disk that went back to a
// time when the group was smaller can be a majority of that old membership, beside the real one. The larger one wins.
func YieldsTo(resp *grouppb.StandingResponse, voters uint32, leads bool) bool {
	if leads {
		return resp.Voters > voters
	}
	return majority.Is(int(resp.Voters), int(voters)) || resp.Standing == grouppb.StandingResponse_REMOVED
}
