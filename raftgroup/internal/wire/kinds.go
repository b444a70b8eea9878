package wire

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// The payload of a message between replicas is one byte of kind and a body.
const (
	KindRaft           = 1  // a raftpb.Message
	KindSnapshotReport = 2  // an offered snapshot was not taken
	KindQuiet          = 3  // a grouppb.Quiet: whether there is anything left to do
	KindPing           = 4  // a grouppb.NodePing, of no group: from host to host
	KindPong           = 5  // a grouppb.NodePong, likewise
	KindRelay          = 6  // an append without its entries, to be passed on (replica/relay.go)
	KindRelayed        = 7  // a raftpb.Message that another replica passes on for its sender
	KindRemovedNotice  = 8  // nothing: the receiver was removed or contradicts the sender, and had better ask (replica/standing.go)
	KindNoRoom         = 9  // the index behind which an append was dropped (replica/leader_backlog.go)
	KindCommitHint     = 10 // a term and an index: what is committed once the receiver has it (package commithint)
	KindMembership     = 11 // a term and a raftpb.SnapshotMetadata: what the sender has applied (replica/confchange.go)

	// From host to host.
	KindClockProbe   = 12 // a grouppb.ClockProbe
	KindClockReply   = 13 // the same, with the sender's time of day
	KindKeepAlive    = 14 // a grouppb.KeepAlives
	KindKeepAliveAck = 15 // the same, with the sessions that were renewed

	// Between replicas (replica/shortage.go).
	KindDiskNotice   = 20 // one byte: whether the sender's disk is full
	KindSnapshotHint = 21 // the index and size of the leader's snapshot
)

// Urgent tells what must not wait behind bulk: elections, heartbeats, acknowledgements.
func Urgent(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgProp, raftpb.MsgSnap:
		return false
	}
	return true
}

// IsFromLeader reports whether only a leader sends such a message. A leader that has restarted or
// stepped down still sends others, such as pre-votes, and those are no evidence that it leads.
func IsFromLeader(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap, raftpb.MsgTimeoutNow:
		return true
	}
	return false
}

// IsBatch reports whether a proposal, which is valid, is of changes.
func IsBatch(m *raftpb.Message) bool {
	kind, _, err := grouplog.EntryKind(m.GetEntries()[0].GetData())
	return err == nil && kind == grouplog.KindBatch
}
