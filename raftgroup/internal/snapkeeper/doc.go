// Package snapkeeper owns a replica's snapshots: which one it holds, wants, skips, is offered, has made, or falls back to.
//
// A [Keeper] is a state machine without I/O. Each event is a method, which takes the replica's [Facts] and returns the
// [Action] values that the replica must carry out, in their order. Their results return as further events.
// docs/design/storage.md draws the states. The parts are:
//
//   - keeper.go: the held snapshot, its successor while the frame is written, and Raft's offer.
//   - fetch.go: the wanted snapshot, and the retries of its transfer.
//   - optional.go: which snapshots cross the WAN, and the log that stays instead.
//   - lost.go: replacing a lost file, and keeping a spare.
//   - made.go: announcing a snapshot that was made here. Package digestvote can hold it back.
//   - requests.go and producer.go: when a leader requests a snapshot, and from which session.
//   - refusals.go: which session is asked after a refusal, and why the log is not compacted.
//   - reclaim.go: when a subscriber's replica requests one itself, and when a busy group postpones one.
//
// # Invariants
//
//  1. After the loss of any one snapshot file or voter, a snapshot remains with all its later log. Each replica's log
//     begins at the start, or continues from a snapshot that a live voter on another node holds. A replica that takes
//     an optional snapshot therefore keeps the log after the last shared one, or has another voter fetch a spare.
//  2. While a subscriber with the whole state runs, each log stays within its bound: what makes a snapshot due, and in addition
//     up to four times the state or 3 GiB on a replica that skips optional snapshots or keeps the log for a fallback.
//  3. When faults end, every replica gets a usable snapshot and goes idle.
//  4. A file is pinned from the moment at which the keeper needs it until a durable frame names it, and each Pin gets
//     one Unpin. So no file that is needed is removed, and no other one stays.
//
// TestInvariants checks them on groups of three and five keepers.
package snapkeeper

// Design decisions about snapshots:
//
//   - A snapshot has one producer, and crosses the WAN whole. If each data center produced its own snapshot, a slow
//     Capture would pause a subscriber in every data center at once. Sending only changed chunks saves little when many
//     small keys change.
//   - A snapshot is due after 1 GiB of log, however large the state is. With a longer wait, a member with little disk
//     space could not compact in time.
//   - While only one replica has a snapshot, that replica keeps the log that the snapshot covers. If the snapshot file
//     were lost, deleted entries could not be put back into the WAL.
