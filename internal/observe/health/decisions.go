package health

// Design decisions about conditions:
//
//   - database_failed makes the whole node unready, because a database usually fails on one node, whose clients should
//     go elsewhere. The price is that a change which no copy can apply makes all nodes unready.
//   - An interrupted copycat alter of a sharded store is reported, but not completed automatically. A node cannot tell
//     a half-altered store from a deliberate change to one shard.
