// Package subscription is the only part of the engine that calls user code or waits for it.
//
// # Parts
//
// A [Subscription] wires its parts (subscription.go) and ends them (unsubscribe.go). The replica's step
// reaches them through a [Port]. Each part owns its fields and its lock:
//
//   - [Proposals] (proposals.go, proposals_end.go) passes changes from Send (send.go) or from the propose channel (pump.go),
//     which copies them (overwrite.go), into an inbox. The step takes them from there once concurrent callers
//     have joined (gather.go).
//   - delivery (run.go) passes commits from a [Source] through a cursor (delivery.go) to the commit channel
//     (commitchannel.go) or the state machine (machine.go). It outlives its source: when a replica is replaced,
//     it continues on the next one. While a cursor waits, the step may put small batches into the commit channel
//     itself (direct.go). It has no goroutine while the replica is quiesced.
//   - [Reads] (barrier.go, readlevel.go) waits until a state machine may be read. With a read delay the source
//     shows commits late, and reads are local (localreads.go).
//   - errorQueue (errqueue.go) feeds the error channel. After the end, the pump refuses late sends (pump_linger.go), and
//     lastErrors (lasterrors.go) closes the channel.
//   - sessionSlot (session.go) holds the lease of a state machine's session.
//
// The parts share two things. link (link.go) has the host, the replica, the error channel and the stages of the
// end. progress (progress.go) says how far a state machine is, and answers the callers that wait for it (reply.go).
//
// # Why a cursor has its own state
//
// A snapshot at index N must hold the membership and sessions as of N, and the consumer may be far
// behind the replica's applied index. So each cursor applies the entry headers to its own grouplog.State.
// That costs about fifty nanoseconds for each batch, and saves keeping a history of memberships. The cursors of
// one replica share their session tables (grouplog.Sharing).
//
// # Where a snapshot is made
//
// The leader requests a snapshot through the log. The request's index is the snapshot's position, and it
// names the producing session. All replicas therefore agree on the position, and a request survives its
// leader. The producer stops at that entry to capture its state (rendezvous.go). An [Invitation] gives a
// position in the same way, but leaves no request pending. A result that may be less than the whole state is refused
// (evidence.go, incomplete.go).
//
// # Durable state machines
//
// A Durable resumes from its stored position (resume.go), and may take its changes in batches (batch_commits.go).
// Its failures outlast the subscription (database.go). No load erases data that only the subscriber has (existing.go).
package subscription

// Design decisions about subscriptions:
//
//   - One time limit ends the propose channel, although it delays the close of the error channel. No channel shows
//     whether a loop is still working on its last commit. Shorter limits for loops that looked idle left slow loops
//     blocked in a send.
//   - Once a program overwrites a slice that it has sent, the propose channel refuses all further changes. Refusing
//     only that slice would leave gaps in the program's changes. A program that reuses a pool of buffers could also
//     still corrupt one change per buffer.
//   - A TypedMachine records its kind as a flag on its changes, and not in the applied state. The flag commits together
//     with the first change, and needs no feature level. A snapshot that a follower began before the flag is still
//     replaced by one from the TypedMachine, because only a new feature level could void that snapshot.
//   - A replay is compared with a digest of up to a minute ago, and not with each change. An exact check would need a
//     second durable write before each acknowledgement. A snapshot at each stop would cost twenty times as much as a
//     digest, and miss every kill.
//   - Results that ApplyCommits returns together with an error are ignored, because the state machine's transaction may
//     have been rolled back.
