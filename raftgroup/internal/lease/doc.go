// Package lease keeps sessions with a TTL alive, and times their expiry.
//
// The holder's [Keeper] sends keep-alives to the leader, one message for each pair of nodes, for as long
// as the holder can apply the log. The leader notes their arrival in a [Table], confirms its leadership
// with a quorum, and then acknowledges them. Nothing is written to the log while keep-alives arrive.
//
// The holder counts from when it sent its last acknowledged keep-alive, on a clock that includes suspend.
// The leader counts from when that arrived, or from when it became leader, and counts longer. Both start
// later than the holder, because a quorum still followed the old leader after the keep-alive was sent. So
// the holder's [Lease] ends before any leader proposes the expiry.
//
// A session that expires early does without that promise: the leader revokes it when its node seems lost.
//
// # Pauses
//
// A state machine may say that nothing relies on its lease. The holder then stops counting, tells the leader of
// each term once, and sends nothing more. The leader expires a paused session only if the replica on its node is
// silent for the TTL, which costs nothing while the group is quiesced. To resume, the holder needs the
// acknowledgement of a later keep-alive, exactly as for a new session. A pause names its term, and the leader
// ignores one that was sent before a renewal, so a late pause cannot apply to a lease that is in use.
//
// # Checkpoints
//
// Frequent elections would restart that count forever. So a leader logs a checkpoint, which says how long
// each silent session has been silent, and its successor continues from there. A leader that has listed a
// session acknowledges no keep-alive for it until a newer checkpoint has committed.
//
// A leader of feature level 1 ignores checkpoints and breaks that rule. But a leader acknowledges nothing
// before it has committed an entry, so every term with an acknowledgement appears in the log. A checkpoint
// therefore counts only for the next term in the log, whose leader repeats it. Checkpoints are not part of
// the applied state: a replica that loses one only waits longer.
package lease

// Design decisions about leases:
//
//   - A session that has paused its keep-alives expires when its node's replica stops answering. Waiting for gossip to
//     declare the node dead would delay a sharded store's takeover by a minute.
//   - A full disk ends a lease only if the structure has something to write, because every idle lock would otherwise be
//     lost.
