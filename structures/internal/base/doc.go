// Package base connects a ready-made structure's state machine to a CopyCat subscription.
//
// A structure implements [Machine] as plain single-threaded code. [Replica] adds locking, the envelope
// and kind detection, and is the copycat.StateMachine. [Handle] adds the subscription. Each structure's
// package declares its own Option type. The settings that the structures share are in [Config].
//
// # Format
//
// Commands and snapshots start with four bytes: 0xC5, 0x7C, the [Kind] and the kind's format version.
// A command continues with one protobuf message. A snapshot continues with protobuf messages, each
// preceded by its length plus one as a uvarint, and ends with a zero byte.
//
// A command is written in version 1 unless it needs a later one ([Handle.ProposeAs]). A snapshot has the
// newest version of the commands in it, so a structure that uses nothing new stays readable by older builds.
// Version 4 differs only in that a map's or a value's command may carry a value over 1 MiB ([LargeApplier]).
//
// Version 6 brings safer defaults to structures that already exist. A machine cannot see the feature level, so it
// keeps a flag, which the first command of version 6 sets. The write that needs the new default proposes that command
// once [Handle.TryUpgrade] allows it. Until then, the machine's behaviour and digests are those of older builds.
//
// Version 7 adds the command that widens or narrows an event log only if no program has chosen its limit.
//
// # Numbers
//
// A number that callers see must not repeat after a restore, a recovery or a re-creation. A machine's
// Commit.First is the engine's Commit.Serial, so tokens and IDs taken from it need nothing more. A counter of
// the machine's own continues from Commit.Epoch.Floor. If cursors follow it, the machine records [Gaps] in OnEpoch.
//
// # Kinds
//
// The first subscriber's empty snapshot becomes the structure's base, which fixes the kind before any
// command. A replica that is given another kind's snapshot, or a newer format version, stops: it applies
// nothing more and offers no snapshot, digest or deadline, so it cannot affect other subscribers. All
// replicas skip a command that lacks their kind's header.
package base

// Design decisions about the ready-made structures:
//
//   - A backup copies shards in order, and the restored store drops duplicates. Pausing moves would need a lease, which
//     older servers ignore. Starting over may never finish.
//   - The shard map records the store's name outside its digest, because maps stored at feature level 1 lack it.
//   - A large change is kept for watchers outside the replicated history. Other trimming would change digests, and so
//     end rollback.
//   - The last event of a call keeps the call's Position. Programs that compare the two keep working.
//   - Each watcher of a sharded store fetches its own events. Passing values on would need a buffer for slow watchers,
//     which the shard's history already is.
//   - A map watcher's progress is read, not sent as an event. Existing loops get no new event type, and storing the
//     progress in the same map causes no feedback.
//   - The limit on values belongs to the handle. A stored limit would raise the feature level before any large value is
//     written, and readers do not need it.
//   - A past view undoes the history on a clone of the table. Keeping versions for each key would cost every put.
//   - Map leases are renewed by shared commits. A subscription has one session, whose TTL is fixed and usually long. A
//     short lease that was tied to it would outlive its dead owner.
//   - A put stops waiting for a transaction when its key is about to expire. Extending the key's TTL instead would
//     prolong an old value, which may be a credential.
//   - The destination of a stalled move holds expiring keys unread. A put cannot overtake a move, because the source
//     does not know whether the keys have arrived. Refreshes sent along with the segment would miss a chunk that is
//     already in flight.
//   - A shard does not use the queue's index of remembered keys. It needs them in the order of their points and of
//     their arrival, and the queue's trees hold each key twice.
//   - A map's tree holds only pointers, and a record holds its own length behind an unsafe pointer. Each saves at least
//     16 bytes for a key. In return, a key's first put during a snapshot or after a view is slower in a large map,
//     because each comparison follows one more pointer.
