package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// MaxNumber bounds terms and indices that peers send: raft adds to them, and
// panics, perhaps much later, where they overflow.
const MaxNumber = 1 << 62

// ErrBadMessage says that a peer sent what no correct peer sends.
var ErrBadMessage = errors.New("malformed message from another replica")

// ValidateMessage refuses what does not come from whom it says, and what would make raft
// panic: RawNode.Step does on some messages that a peer can send.
func ValidateMessage(m *raftpb.Message, frame api.Message, self id.Replica) error {
	bad := func(why string) error {
		return fmt.Errorf("%w: group %s: %s from replica %d: %s", ErrBadMessage, frame.Group, m.GetType(), frame.From, why)
	}
	if m.GetTo() != uint64(self) || frame.To != self {
		return bad("meant for another replica")
	}
	if m.GetFrom() != uint64(frame.From) || frame.From == self || frame.From == 0 {
		return bad("sender is not who it says")
	}
	if max(m.GetTerm(), m.GetIndex(), m.GetLogTerm(), m.GetCommit(), m.GetRejectHint()) > MaxNumber {
		return bad("a number that no log reaches")
	}
	switch m.GetType() {
	case raftpb.MsgProp:
		// Raft takes these for local ones, and panics if it has to pass one
		// with a term on.
		if m.GetTerm() != 0 {
			return bad("a term where none belongs")
		}
		return validateProposal(m, bad)
	case raftpb.MsgApp:
		return validateAppend(m, bad)
	case raftpb.MsgSnap:
		if err := validateSnapshot(m, bad); err != nil {
			return err
		}
	case raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow:
		if m.GetTerm() == 0 {
			return bad("term 0")
		}
		// Raft reads the echo of a heartbeat's context as a number of 8 bytes.
		if n := len(m.GetContext()); m.GetType() == raftpb.MsgHeartbeatResp && n != 0 && n != 8 {
			return bad("context is not what was sent")
		}
	default:
		return bad("not a type that travels")
	}
	if len(m.GetEntries()) > 0 {
		return bad("entries in a message that has none")
	}
	return nil
}

// validateSnapshot refuses a membership that raft could not restore.
func validateSnapshot(m *raftpb.Message, bad func(string) error) error {
	md := m.GetSnapshot().GetMetadata()
	if m.GetTerm() == 0 || md.GetIndex() == 0 || md.GetTerm() == 0 || md.GetConfState() == nil {
		return bad("no term, index or membership")
	}
	if md.GetTerm() > m.GetTerm() || md.GetIndex() > MaxNumber {
		return bad("term or index out of bounds")
	}
	if err := grouplog.CheckConf(md.GetConfState()); err != nil {
		return bad(err.Error())
	}
	return nil
}

// validateProposal refuses forwarded entries that a replica could not apply.
func validateProposal(m *raftpb.Message, bad func(string) error) error {
	if len(m.GetEntries()) == 0 {
		return bad("empty proposal")
	}
	for _, e := range m.GetEntries() {
		if e.GetType() != raftpb.EntryNormal {
			return bad("forwarded configuration change")
		}
		if err := grouplog.CheckEntry(e.GetData()); err != nil {
			return bad("forwarded entry: " + err.Error())
		}
	}
	return nil
}

// validateAppend refuses entries that do not follow one another.
func validateAppend(m *raftpb.Message, bad func(string) error) error {
	if m.GetTerm() == 0 || m.GetLogTerm() > m.GetTerm() || (m.GetIndex() == 0) != (m.GetLogTerm() == 0) {
		return bad("term out of bounds")
	}
	term := m.GetLogTerm()
	for i, e := range m.GetEntries() {
		if e.GetIndex() != m.GetIndex()+1+uint64(i) {
			return bad("entries with a hole")
		}
		if e.GetTerm() == 0 || e.GetTerm() < term || e.GetTerm() > m.GetTerm() {
			return bad("entry's term out of bounds")
		}
		term = e.GetTerm()
	}
	return nil
}

// SentReads is what a leader has asked the others to acknowledge in its term: raft
// numbers the reads that wait for a majority, sends the last number with its
// heartbeats, and takes as many off its list as come back.
type SentReads struct{ term, upTo uint64 }

// readNumber is the number of the reads that a heartbeat, or its answer, speaks of; 0: none.
func readNumber(m *raftpb.Message) uint64 {
	if len(m.GetContext()) != 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(m.GetContext())
}

// Sent notes a heartbeat of this replica's.
func (e *SentReads) Sent(m *raftpb.Message) {
	if m.GetTerm() != e.term {
		*e = SentReads{term: m.GetTerm()}
	}
	e.upTo = max(e.upTo, readNumber(m))
}

// OwnLog is what a replica knows of itself.
type OwnLog struct {
	Last   uint64 // index of its log
	Leads  bool
	Echoes SentReads
}

// Contradicts reports whether a message says of this replica what it knows to be
// wrong: that it has what it does not have, has sent what it has not sent, or has
// asked what it has not asked. Raft believes such messages, and panics.
func (o OwnLog) Contradicts(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		return m.GetCommit() > o.Last
	case raftpb.MsgAppResp:
		return o.Leads && !m.GetReject() && m.GetIndex() > o.Last
	case raftpb.MsgHeartbeatResp:
		return readNumber(m) > 0 && (m.GetTerm() != o.Echoes.term || readNumber(m) > o.Echoes.upTo)
	}
	return false
}
