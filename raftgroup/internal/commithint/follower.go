package commithint

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// Follower holds the leader's newest hint, and the last acknowledgement, which proves what is on this replica's disk.
type Follower struct {
	acked lastAck
	hint  wire.CommitHint
}

// OnHint records a hint, unless a newer one has overtaken it.
func (f *Follower) OnHint(h wire.CommitHint) {
	if h.IsNewer(f.hint) {
		f.hint = h
	}
}

// OnSend must see every outgoing message. It reports whether that repeats an acknowledgement within an interval.
func (f *Follower) OnSend(m *raftpb.Message, now time.Time, interval time.Duration) (repeated bool) {
	return f.acked.repeated(m, now, interval)
}

// AllowRepeat lets the next acknowledgement through, even if it says nothing new.
func (f *Follower) AllowRepeat() { f.acked.at = time.Time{} }

// Acked returns the index of the last acknowledgement.
func (f *Follower) Acked() uint64 { return f.acked.index }

// Committed returns the index that the hint commits here, and the hint to relay to learners.
func (f *Follower) Committed() (index uint64, relayed wire.CommitHint) {
	return followHint(f.hint, f.acked)
}

// followHint returns the index that a hint commits on a replica, and the hint that the replica relays.
// The leader's hint counts on this replica's disk, so only the part that is on that disk holds for others.
func followHint(h wire.CommitHint, acked lastAck) (commit uint64, relayed wire.CommitHint) {
	if h.Term != acked.term {
		return 0, wire.CommitHint{}
	}
	commit = min(h.Index, acked.index)
	return commit, wire.CommitHint{Term: h.Term, Index: commit}
}

// Echo marks the heartbeat by which raft is told of a commit, and raft's answer to it.
const Echo = "hint"

// Heartbeat returns the message that has a replica's Raft commit up to an index that Committed has returned.
// It is nil if Raft is that far, or follows another leader or none: what that one decides will be told.
func (f *Follower) Heartbeat(st raft.BasicStatus, index uint64) *raftpb.Message {
	acked := f.acked
	if st.GetTerm() != acked.term || st.Lead != acked.to || st.GetCommit() >= index {
		return nil
	}
	return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(acked.to), To: new(st.ID), Term: new(acked.term), Commit: new(index), Context: []byte(Echo)}
}

// lastAck is what this replica acknowledged last.
type lastAck struct {
	to, term, index uint64
	at              time.Time
}

// repeated reports whether an acknowledgement says what one sent within an
// interval has said, that of the leader's heartbeats. Raft acknowledges each append, also an empty one that only
// tells of a commit; for every proposal that would be a message from each
// follower that teaches the leader nothing. If the first one was lost, or the
// leader probes, it asks again after the next heartbeat, and is answered.
func (l *lastAck) repeated(m *raftpb.Message, now time.Time, interval time.Duration) bool {
	if m.GetType() != raftpb.MsgAppResp {
		return false
	}
	if m.GetReject() {
		l.at = time.Time{} // the leader will ask how far this replica is
		return false
	}
	ack := lastAck{to: m.GetTo(), term: m.GetTerm(), index: m.GetIndex(), at: now}
	if ack.to == l.to && ack.term == l.term && ack.index == l.index && now.Sub(l.at) < interval {
		return true
	}
	*l = ack
	return false
}
