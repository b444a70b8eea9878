// Package raftcodec writes and reads raft's messages. They travel in raft's own protobuf
// format. The generated code copies each entry's data when it writes and when it reads, and
// makes an object of each number; what is here writes and reads the same bytes without.
// Whatever it does not know it leaves to the generated code.
//
// # Reused fields
//
// CopyCat puts data of its own into these fields of Raft's messages. The files are below raftgroup/internal.
//
//   - Index of MsgHeartbeat: ticks until the leader's next heartbeat (cadence/pause.go).
//   - RejectHint of MsgApp: ticks until the leader's next heartbeat (cadence/pause.go).
//   - Commit, LogTerm, Vote of MsgHeartbeatResp: the follower's commit index, that entry's term, and the checksum that
//     identifies that term (history/history.go).
//   - Context of MsgApp that probes, MsgSnap, MsgPreVote, MsgVote: the history of terms in the sender's log, unless
//     Raft uses the field for a leadership transfer (history/history.go).
//   - RejectHint of MsgVoteResp: the index at which the voter's log ends (appendflow/votes.go).
//   - RejectHint of MsgHeartbeatResp, MsgAppResp that accepts: 1 while the sender replays its log
//     (appendflow/replay.go).
//   - Context of MsgTimeoutNow: "operator" if an operator has asked for the transfer (replica/leader_move.go).
//   - Context of MsgHeartbeat that is never sent: "hint" if the message only applies a commit hint
//     (commithint/follower.go).
//   - From of MsgProp that is passed on: the last replica that forwarded the proposal (replica/receive.go).
//   - Snapshot.Data of MsgSnap: a reference to the snapshot file, and to a replica that has it
//     (replica/snapshot_raft.go).
//   - Context of ConfChangeV2: the leader's clock, and a nonce (replica/confchange.go).
package raftcodec
