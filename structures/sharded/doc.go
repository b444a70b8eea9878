// Package sharded is a key-value store that is split over several Raft groups, so that no server holds all
// of it. Every node that opens a [Store] is a server: it subscribes to its share of the shards and forwards
// requests for the others. docs/structures/sharded.md is the manual.
//
// # Routing
//
// A key's {tag}, or else the whole key, hashes to a point. Jump consistent hashing maps the point to one of
// n shards. Going to n+1 shards moves 1/(n+1) of the points, all to the new shard.
//
// The shard map is a replicated structure that lists the servers, each shard's owners and the number of
// shards. Routers treat their copy as a hint and never wait for it. Each shard decides from its own state,
// inside Apply and after a read barrier, whether it owns a point. If the point has moved, the router
// computes the next shard and asks there.
//
// # Abandoned writes
//
// A write that failed with an unknown outcome may still be in the network, or with a server that cannot be
// reached. So the router binds each write to the serving replica's session, and keeps a failed one as a doubt.
// Before its next write or linearizable read of that key, it has any replica close that session in the shard's
// log. If the server is known to have withdrawn the write, a read barrier there is enough.
// Idempotency tokens are no substitute: their receipts would evict those of the callers' keys.
//
// # Adding a shard
//
// The map records the target, and shards are added one at a time. Each existing shard, the source, passes
// what it owes in segments, in the order of their points:
//
//  1. Freeze. The source takes a bounded range of entries and idempotency receipts out of its map. They
//     neither change nor expire now, and requests for them wait.
//  2. Copy. The destination stages chunks. With the last one it inserts the segment, raises its revision
//     above the source's, and owns the range.
//  3. Release. The source drops the segment and redirects requests for the range. If the cluster has a standby
//     site, that must first have the destination's log, unless it is down or stalled.
//
// Each command names the range that it applies to and is ignored once the shard is past it. The next step
// follows from the source's state alone, so any of its owners can resume a move, several may do so at once,
// and frozen keys never wait for the map's quorum. The map counts the shard as settled when all sources
// have reported that they are done.
//
// Keys whose deadline has passed in transit expire on arrival. If the segment is late, the destination first
// holds them for the puts that the move has kept waiting. That needs version 3: see hold.go in package shard.
//
// From version 6 on, receipts count toward a segment's limits and carry the end of their window. A source of that
// version first raises the destination to it.
//
// # Listings and watches during a move
//
// A listing reads the sources, frozen entries included, and then the destination, whose answer replaces
// theirs for the ranges that it owns. So it sees each key once.
//
// A cursor holds one event sequence number for each shard. The destination's history marks each arrival
// with the source's sequence number at the freeze, and a watcher passes that mark only after it has read the
// source that far. So each key's events stay in order. Keys only move to later shards, so these waits form
// no cycle.
//
// # Restores
//
// A backup copies the map and then the shards in order, so a moving key is in at least one copy. Package
// shardset does that for the node. The map records the store's identity, which a restore changes. Until a
// server has compared each source's progress with its destinations' and recorded the new identity, no Open
// returns and no keys move. A source that is behind drops what its destinations already have. If keys are
// lost, the map lists the affected ranges, routers refuse their keys, and moves stay stopped.
//
// A recovery or promotion rebuilds each group from a copy of its own moment, so it starts the same audit. The
// server that first meets a rebuilt group records its incarnation in the map. The identity, and so cursors, stay valid.
package sharded
