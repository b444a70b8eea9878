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
// These mechanisms have their own packages, which take facts, return decisions, and never see a Replica:
//
//   - commithint: commits and reads that save a round trip.
//   - history: conflicting logs. quarantine.go acts for it.
//   - storagehealth: what a failure or a full disk still allows. shortage.go feeds it.
//   - keyholder: key checks and rotation. sessions_keys.go acts for it.
//   - digestvote: divergence detection. sessions_digest.go acts for it.
//   - relay: one copy of each entry for a distant site. relay.go sends for it.
//   - appendflow: backlogs and large probes. leader_backlog.go rebuilds the appends.
//   - logfetch: reads of the log outside the step. logreads.go connects it, and selftest.go checks that Raft allows it.
//   - cadence: election timeouts, pauses and omitted heartbeats. slowclock.go feeds it.
//   - retention: how much log stays. compaction*.go find its readers.
//   - snapkeeper: which snapshot is held, fetched, skipped or announced. snapshot.go carries out its actions.
//
// Each part here owns its state. These are told only what they need, and can be tested without a replica:
//
//   - mailbox (mailbox.go, turns.go): what waits for the step, and whether a step is due.
//   - raftNode (raftnode.go) and applyCursor (cursor.go): Raft itself, and how far others may read the log.
//   - sendReads (leader_catchup.go): how much of the log Raft may read for followers at once.
//
// The others coordinate several parts, and take the replica as an argument where they do:
//
//   - appender (append.go): writes in flight, and back pressure.
//   - sessions and endingSessions (sessions*.go): attached subscriptions and their proposals.
//   - invitation (invitation.go): a snapshot that a caller of TakeSnapshot waits for.
//   - pendingRecords (apply.go) and readIndex (readindex.go, readroute.go): callers that wait for the group.
//   - reclaimer (reclaim.go): disk space after a mass deletion.
//   - leaderDuties (leader*.go): snapshot requests, session expiry and membership changes.
//   - timing (timing.go, features.go, leases.go): feature levels, log time, timers and session TTLs.
//   - earlyExpiry (earlyexpiry.go): sessions that end as soon as their node seems lost.
//   - delayState (readdelay.go): hiding committed entries for the read delay.
//   - earlyCampaign and quietness: elections and quiescence.
//   - heldNotices (turns.go): appends that are held back.
//   - leaderContact (standing.go): whether the replica still belongs to its group.
//
// A replica quiesces when its parts are idle. It then releases those in activeState and leaderState
// (activestate.go), and its next step restores them.
package replica

// How a group reclaims disk space:
//
// Regular snapshots are paid for by later writes, but a purge may be the last write. So a group takes these steps by
// itself, before it quiesces. Both follow from what is stored, so a process that starts takes them up at once:
//
//   - A subscriber's replica requests a snapshot if the last one and the log after it are much larger than the state,
//     or if a small state lies behind a long log. The state's size comes from StateSize, or else is that of the last
//     snapshot.
//   - Every replica drops its previous snapshot and the log before the current one, if they are large and nobody reads
//     them.

// What a replica does on a full disk:
//
// A replica whose append is refused stalls, and the other voters go on without it. Deleting takes appends too, so it
// writes into the reserve in three cases:
//
//   - The live voters with space are no majority. Bound: all members hold back ordinary proposals. Placement moves the
//     full voters if it can. Entries that the others have committed already get 32 MiB per node, unless a voter is down.
//   - A local caller waits for a session or for a proposal under UseDiskReserve. Bound: 32 MiB per node, until it has
//     space again.
//   - The leader holds a snapshot that is smaller than what the replica stores. Bound: the entries in flight, and the
//     log that the leader keeps.
//
// A stalled replica still fetches an announced snapshot, and writes its compaction ahead of the refused entries. A
// fetch that frees more than it takes may use the reserve. One that runs out of space removes its partial file.
//
// An ordinary Propose waits before it gets a sequence number, so it cannot block a later deletion. Changes from Send
// keep their order and are written ahead of it. If its session has a TTL, the replica counts as full from then on, so
// that the session expires unless the group writes into the reserve. An idle replica keeps its sessions.
//
// The reserve is only free space, which another program can take. So the WAL also holds a ballast file, and removes it
// when such a write finds the disk full.

// Design decisions about followers and learners:
//
//   - A leader remembers the appends that a busy follower has refused, and resends them later. If the leader reported
//     those appends to Raft as lost, Raft would resend everything in flight.
//   - The leader removes a learner whose node is down, and the node parks the replica when it returns. If the learner
//     stayed a member, TakeSnapshot, Compact and log compaction would each need an exception for it.
//   - Compact removes the learners of non-voting nodes that have shut down, but not of unreachable nodes. An
//     unreachable node may still be serving the values that Compact is meant to erase.
