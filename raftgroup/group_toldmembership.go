package raftgroup

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
)

// A membership change takes effect at a replica when that knows it to be committed, and only a leader
// says so. If the leader is lost just then, the replica with the longest log may take itself for a learner, or
// know that it is removed, while the others still count on its vote, and do not get it with their shorter logs.
// Nobody would ever lead. So where a pre-vote is refused, both sides tell each other up to which entry they have
// applied the log, and with which membership. Who has that entry, and another membership, commits it.
// A learner, whom nobody asks for a vote, tells the voters when it has had no leader for long. TiKV's raft-rs
// has the commit index in its votes, for the same reason.
//
// That is safe: the entry is committed, and a log that has it has all before it, too (Ongaro, 2014, section 3.5).

// toldMembership is what another replica has applied, and its term then.
type toldMembership struct {
	term    uint64
	applied *raftpb.SnapshotMetadata
}

// tellMembership tells another replica what is applied here.
func (g *Group) tellMembership(to id.Replica) {
	node, known := g.nodeOf(to)
	if !known {
		return
	}
	applied := &raftpb.SnapshotMetadata{Index: new(g.state.Index), Term: new(g.state.Term), ConfState: g.state.Conf}
	payload, err := proto.MarshalOptions{}.MarshalAppend(binary.AppendUvarint([]byte{wireMembership}, g.term()), applied)
	if err != nil {
		g.log.Debug("membership not told", "to", uint64(to), "error", err)
		return
	}
	g.tell(to, node, payload)
}

// decodeMembership reads what tellMembership has written.
func decodeMembership(m Message, payload []byte, self id.Replica) (toldMembership, error) {
	term, n := binary.Uvarint(payload[1:])
	told := toldMembership{term: term, applied: &raftpb.SnapshotMetadata{}}
	if n <= 0 || m.To != self || proto.Unmarshal(payload[1+n:], told.applied) != nil ||
		told.applied.GetConfState() == nil || told.applied.GetTerm() > term || max(term, told.applied.GetIndex()) > maxNumber {
		return toldMembership{}, fmt.Errorf("%w: group %s: membership from replica %d to %d", errBadMessage, m.Group, m.From, m.To)
	}
	return told, nil
}

// onMembership commits what another replica has applied, if that changes the membership: else it would
// only begin this replica's election time-out anew.
func (g *Group) onMembership(told toldMembership) {
	if g.rn == nil || g.failure != nil || g.diskFull || told.applied.GetTerm() == 0 {
		return
	}
	st, index := g.rn.BasicStatus(), told.applied.GetIndex()
	if index <= st.GetCommit() || index > g.lastIndex || g.state.Conf.Equivalent(told.applied.GetConfState()) == nil {
		return
	}
	// An append without entries, so that raft itself looks whether its log has that one. It is from nobody,
	// who gets the answer. And it brings the sender's term: a leader of an earlier one may lack what is committed,
	// and would take this replica's commit index for a part of its own log.
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(raft.None), To: new(uint64(g.self)), Term: new(max(told.term, st.GetTerm())),
		Index: new(index), LogTerm: new(told.applied.GetTerm()), Commit: new(index),
	}
	if err := g.rn.Step(m); err != nil {
		g.log.Debug("raft refused a commit", "index", index, "error", err)
	}
}
