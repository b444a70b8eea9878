package appendflow

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// A new leader probes each follower at the end of its own log. A follower that lacks the last entries rejects that,
// and the first commit waits a round trip longer. So a vote says where the voter's log ends, in RejectHint, which Raft
// and older builds ignore in a vote. The leader then acts as if the rejection had already come.
//
// That only chooses the probe. It never counts as an acknowledgement, so a wrong number costs a round trip at most.

// TellLogEnd adds the voter's last index to a vote.
func TellLogEnd(vote *raftpb.Message, lastIndex uint64) {
	if !vote.GetReject() {
		vote.RejectHint = &lastIndex
	}
}

// LogEnds remembers where the logs of a candidate's voters end, until it has probed them.
type LogEnds struct {
	term    uint64
	byVoter map[uint64]uint64
}

// OnVote takes a vote that a candidate has received in its present term. A vote that arrives after the election
// must be left out: the first probe is then on its way.
func (e *LogEnds) OnVote(vote *raftpb.Message) {
	if vote.GetTerm() != e.term {
		*e = LogEnds{term: vote.GetTerm()}
	}
	if !vote.GetReject() && vote.GetRejectHint() > 0 {
		lazymap.Put(&e.byVoter, vote.GetFrom(), vote.GetRejectHint())
	}
}

// Rejection returns the answer that a leader's first append to a voter is certain to get, or nil. The leader gives
// it to Raft instead of sending that append.
func (e *LogEnds) Rejection(probe *raftpb.Message) *raftpb.Message {
	end, known := e.byVoter[probe.GetTo()]
	if !known {
		return nil
	}
	delete(e.byVoter, probe.GetTo())
	if probe.GetTerm() != e.term || end >= probe.GetIndex() {
		return nil
	}
	return &raftpb.Message{
		Type: raftpb.MsgAppResp.Enum(), From: probe.To, To: probe.From, Term: probe.Term,
		Index: probe.Index, Reject: new(true), RejectHint: new(end),
	}
}
