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
//   - A restarting node is still told which replicas its peers have rebuilt. Released builds rely on that, and so does
//     a promotion that one of them has run.
