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
