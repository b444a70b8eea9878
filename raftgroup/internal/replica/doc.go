// Package replica runs one member of a Raft group. It is the only package that touches raft.RawNode.
//
// A [Replica] changes its state only in its step (step.go), which one worker at a time runs, so the state
// needs no lock. The step drains the mailbox, feeds Raft, and passes the results on: appends to the log
// store, messages to the network, committed entries to grouplog.State. It never waits for user code.
//
// Other packages read the published status, post a [Request], or [Ask] a [Query]. The replica calls
// back through [Registry]. Methods of [Runtime] start the work that waits for a disk or a peer, and its
// results return as requests.
//
// # The parts of a replica
//
// Each part has its own state, and takes the replica as an argument where it needs more.
//
//   - appender (append.go): writes in flight, and back pressure.
//   - sessions (sessions*.go): attached subscriptions and their proposals.
//   - pendingRecords (apply.go) and readIndex (readindex.go): callers that wait for the group.
//   - snapshotKeeper (snapshot*.go) and tail (compaction.go): snapshots and log compaction.
//   - reclaimer (reclaim.go) and shortage (shortage.go): freeing disk space, and working without any.
//   - digestVoter and digestCheck (digests.go): divergence detection.
//   - keyHolder (keys.go): key checks, rotation and the encryption of proposals.
//   - leaderDuties (leader*.go): snapshot requests, session expiry and membership changes.
//   - timing (timing.go, features.go, leases.go): feature levels, log time, timers and session TTLs.
//   - delayState (readdelay.go): hiding committed entries for the read delay.
//   - raftClock, slowClock, earlyCampaign and quietness: timeouts, elections and quiescence.
//   - commitHints, relayQueue, heartbeatFilter and heldNotices (turns.go): fewer messages and round trips.
//   - leaderContact (standing.go) and historyGuard (conflict.go): whether it still belongs to its group.
//
// A quiesced replica releases the parts in activeState and leaderState, and its next step restores them.
package replica
