package replica

import (
	"fmt"
	"log/slog"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// raftNode is a replica's Raft, with the questions and commands that need nothing else. Owned by the step.
type raftNode struct {
	raft.RawNode
	startCommit uint64 // committed when Raft began here: an earlier process has acted on those entries
	startTerm   uint64 // the term then
}

func (n *raftNode) term() uint64 { return n.BasicStatus().GetTerm() }

// matches says up to where each member has the log, as its leader knows it.
func (n *raftNode) matches() map[id.Replica]uint64 {
	out := make(map[id.Replica]uint64)
	n.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) { out[id.Replica(r)] = pr.Match })
	return out
}

// progressOf returns what a leader knows of a member's log.
func (n *raftNode) progressOf(member uint64) (found tracker.Progress, known bool) {
	n.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		if r == member {
			found, known = pr, true
		}
	})
	return found, known
}

// isAhead reports whether a message says of this replica's log, or of what is committed,
// more than the replica has taken out of its raft yet.
func (n *raftNode) isAhead(m *raftpb.Message, lastIndex uint64) bool {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		return m.GetCommit() > n.BasicStatus().GetCommit()
	case raftpb.MsgAppResp:
		return m.GetIndex() > lastIndex
	}
	return false
}

// campaign asks to lead. Callers repeat it.
func (n *raftNode) campaign(log *slog.Logger) {
	if err := n.Campaign(); err != nil {
		log.Debug("does not ask to lead", "error", err)
	}
}

// proposeEmpty proposes an entry for the sake of its being written. Who needs one tries again.
func (n *raftNode) proposeEmpty(log *slog.Logger) {
	if err := n.Propose(nil); err != nil {
		log.Debug("empty entry not proposed, will try again", "error", err)
	}
}

// skipProbing lets the first leader stream entries at once. Raft would wait a round trip to learn where the
// followers' logs match its own, and all logs match at index 0.
func (n *raftNode) skipProbing(voters []uint64, self, term uint64, log *slog.Logger) {
	for _, r := range voters {
		if r == self {
			continue
		}
		m := &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(r), To: new(self), Term: new(term), Index: new(uint64(0))}
		if err := n.Step(m); err != nil {
			log.Debug("a follower is probed first", "follower", r, "error", err)
		}
	}
}

// probeAfter tells Raft where a new member's log ends, which it would learn a round trip later from the rejection of
// its first probe. A rejection only chooses the next probe, and never counts as an acknowledgement.
func (n *raftNode) probeAfter(member, index uint64, log *slog.Logger) {
	pr, known := n.progressOf(member)
	if !known || pr.State != tracker.StateProbe || index+1 >= pr.Next {
		return
	}
	st := n.BasicStatus()
	m := &raftpb.Message{
		Type: raftpb.MsgAppResp.Enum(), From: new(member), To: new(st.ID), Term: new(st.GetTerm()),
		Index: new(pr.Next - 1), Reject: new(true), RejectHint: new(index),
	}
	if err := n.Step(m); err != nil {
		log.Debug("a new member is probed from the end of the log", "member", member, "error", err)
	}
}

// applyConfChanges gives Raft membership changes that the log has, and fails unless they lead to the log's membership.
func (n *raftNode) applyConfChanges(want *raftpb.ConfState, changes ...*raftpb.ConfChangeV2) (*raftpb.ConfState, error) {
	got := want
	for _, cc := range changes {
		got = n.ApplyConfChange(cc)
	}
	if got.Equivalent(want) != nil {
		return nil, fmt.Errorf("%w: membership of raft %v and of the log %v differ", api.ErrGroupFailed, got, want)
	}
	return got, nil
}
