package appendflow

import "go.etcd.io/raft/v3/raftpb"

// A member acknowledges appends at once, also while it still applies the log that it started with. But it may decline
// a leadership transfer then, which stalls the group for an election timeout. So its acknowledgements say that it
// replays, in RejectHint, which Raft reads only in a rejection.

// IsAcknowledgement reports whether a message accepts a leader's append or heartbeat.
func IsAcknowledgement(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgHeartbeatResp || m.GetType() == raftpb.MsgAppResp && !m.GetReject()
}

// TellReplay marks an acknowledgement as that of a member that replays its log.
func TellReplay(ack *raftpb.Message) { ack.RejectHint = new(uint64(1)) }

// TellsReplay reports whether an acknowledgement has that mark.
func TellsReplay(ack *raftpb.Message) bool { return ack.GetRejectHint() > 0 }
