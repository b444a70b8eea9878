package promotion

// Design decisions about promotion:
//
//   - The standby is part of the cluster. A second cluster that follows a stream would duplicate catch-up, compaction
//     and fail-back.
//   - A later coordinator preempts an earlier one, by ballots. If nodes refused the later one, a crashed coordinator
//     would block the site until a lease ended, and leases that end at different times admit two.
//   - A creation that never crossed the link is set aside, but not after recover. If it came back by itself, a lock
//     could have two holders. After a recovery, the operator chooses between two creations of one name.
//   - The timeline is a record of its own, and not the catalog's recovery number. Otherwise recover would begin one,
//     and returning nodes would set aside the structures that a recovered catalog is meant to register again.
//   - A creation in flight continues as an empty structure. The catalog cannot drop a record without marking the name
//     as deleted, and Open would then fail.
//   - A restarting node is still told which replicas its peers have rebuilt. Release 0.14 asks for that, and a
//     directory that has missed a promotion from before timelines needs it.

// How a node follows a promotion that it has missed:
//
// A node that hears of a higher timeline is behind. It takes no messages, makes no calls and starts no subscriptions.
// It lists that timeline's catalog behind a barrier, sets aside every replica that is not named there, stores the
// number, and resumes. After a crash it repeats this. Any node can tell of a timeline, because a client may be the only
// link to a promoted site. The news is not stored, so a restart frees a node that can never reach that catalog.
//
//   - Replicas that this promotion or copycat recover has rebuilt stay, since the catalog learns of them late.
//   - A structure that cannot have a standby copy is registered if its name is free. Otherwise a pinned store that grew
//     would lose shards. If the node's own catalog has such a structure as deleted, its record is deleted too, since no
//     replica is left.
//   - The catalog's sweeper applies the same rule to a replica that turns up later.
//
// A node hears of a timeline in the answer to any call, when it connects to the other site, and from the catalog's
// holders in gossip. With two sites, a restarting node dials the addresses in its roster before it votes: see await.go.
