package appendflow

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// A new leader probes each follower at the end of its own log. A follower that lacks the last entries rejects that,
// and the first commit waits a round trip longer. So a vote says where the voter's log ends, in RejectHint, which Raft
// ignores in a vote. The leader withholds Raft's first probe, proposes its own pending changes, and
// then has Raft make another probe, which carries all that the voter lacks.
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
	prompts []*raftpb.Message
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

// Withhold reports whether an append is the first to a voter whose log's end is known. The leader must then not send it.
func (e *LogEnds) Withhold(probe *raftpb.Message) bool {
	end, known := e.byVoter[probe.GetTo()]
	if !known {
		return false
	}
	delete(e.byVoter, probe.GetTo())
	if probe.GetTerm() != e.term {
		return false
	}
	// A heartbeat response without a context confirms no read, and makes Raft repeat the probe at the same index.
	prompt := &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: probe.To, To: probe.From, Term: probe.Term}
	if end < probe.GetIndex() {
		prompt.Type, prompt.Index, prompt.Reject, prompt.RejectHint = raftpb.MsgAppResp.Enum(), probe.Index, new(true), new(end)
	}
	e.prompts = append(e.prompts, prompt)
	return true
}

// TakePrompts returns the answers that make Raft replace the withheld probes.
func (e *LogEnds) TakePrompts() []*raftpb.Message {
	prompts := e.prompts
	e.prompts = nil
	return prompts
}
