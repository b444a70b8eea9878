// Package raftgroup runs many Raft groups on one node, in a [Host], over one log store and one network.
// It is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
// Its API may change in any release.
//
// A [Subscription] proposes to a group and receives its commits.
//
// # Who owns which state
//
// Imports run down this list, so the compiler enforces the ownership.
//
//   - raftgroup has whatever needs the host's lock: the lists of replicas and subscriptions, creating,
//     joining and removing replicas, the RPC server and health checks.
//   - internal/replica has everything that runs in a group's step, and is the only user of raft.RawNode.
//     Others reach a step through typed requests. Its doc.go lists the packages that decide for it.
//   - internal/subscription has everything that calls user code or waits for it.
//   - internal/rebalance is the leader's membership policy, and internal/planner its pure core.
//   - internal/snapkeeper owns a replica's snapshots, and internal/retention decides how much log stays.
//     internal/takesnapshot is the caller of a snapshot on request.
//   - internal/balance picks the moves that even out the nodes of a data center.
//   - internal/snapfiles, liveness, clustertime, lease, hostenv and sched are services that the groups of a node share.
//   - internal/grouplog defines what a group's log means, and internal/readdelay when an entry becomes
//     visible. internal/wire and raftcodec encode messages.
//   - [api] declares the types and errors that all of them share. internal/position has the content of a Position.
//
// Tests of whole hosts are in internal/hosttest.
//
// # Where to look
//
//   - Exported names of the internal packages: features.go, group.go, options.go,
//     readdelay.go, session.go, subscription.go, subscription_reads.go.
//   - The host and its lists: host.go, host_registry.go, host_subscribers.go, host_stored.go, host_callbacks.go.
//   - Creating and joining: host_birth.go, host_join.go, host_joiner.go.
//   - Removal and recovery: host_offline.go, host_parked.go, host_deletion.go, host_vacate.go, host_stopped.go,
//     host_setaside.go, host_supersede.go, superseded.go, rebuild.go, host_rebuild.go, snapshot_audit.go.
//   - Backup and restore: host_export.go, host_import.go, host_readlog.go. Copies outside a group: mirror.go.
//   - A snapshot on request, or at a stop: host_takesnapshot.go, host_erasure.go, host_lastsnapshot.go.
//   - Pending changes before a stop: host_proposals.go.
//   - Keeping quorums through a stop: host_exit.go, host_rollcall.go.
//   - Waiting for state machines after a stop: host_machines.go.
//   - Other hosts: host_rpc.go, host_peers.go, host_pings.go, host_handover.go, host_admin.go, host_time.go,
//     host_spares.go.
//   - Status and health: host_status.go, host_explain.go, host_health.go, host_healthserver.go,
//     host_standby.go, inspect.go.
//   - Balancing: host_balance.go, host_load.go.
//   - For simulations: manual.go.
//
// # Corner cases
//
// Replication and time:
//
//   - With only two clocks to compare, a new structure's log time follows the earlier one.
//   - A structure that is restored, recovered or re-created while a clock step is held back takes the step at once. A
//     forward jump from before a structure first used log time is not undone either.
//   - While a leader's disk is far behind, other nodes' subscriptions get one batch through every two seconds.
//   - A group does not quiesce while a running node's replica has stopped, or has no space for a snapshot.
//   - A leader that crashes and is elected again counts a session's silence from its last checkpoint, so that session
//     expires later.
//   - A replica keeps up to 16 kB for ended sessions, and its subscriptions as much together.
//   - A subscription that ends before its session opens adds two log entries and produces no snapshot.
//
// Storage:
//
//   - A running node checks 256 replicas per second for missing snapshot files. It finds a corrupt file only by reading
//     it.
//   - A failed write can make Badger lose entries, which other replicas repair, delay Shutdown, or disable it until a
//     restart.
//   - Badger frees the space of deleted entries only when at most 64 MiB are left in it, or when more is written to it.
//   - Startup reads each replica's snapshot header in turn, and one entry per term of each uncompacted log.
//   - A leader change or an interrupted transfer can make a lagging replica start over, a learner after up to five
//     minutes.
//   - A state machine that needs more than 30 s for a snapshot misses the snapshot requests that arrive meanwhile.
//
// Membership:
//
//   - Creating a structure takes 3 to 6 s longer when a chosen node's disk hangs.
//   - Voters that change data centers move only when all target nodes have a copy.
//   - A conflicting history is overwritten without a report if the group has compacted it and has had 64 further terms.
//     So is a conflict in a batch that a replica committed within about a second before a crash.
//   - Structures created in a lost part of the catalog's history have no record until their leaders register them
//     again. If such an ID is created again meanwhile, both incarnations are kept.
//   - A replica that stopped on a full disk is superseded by a recovery only after its node restarts.
//   - A node that reaches no copy of the catalog at startup shows deleted structures until it reaches one.
//   - A quarantined replica is replaced at every start, even outside the pinned data centers, until copycat purge.
//   - A consumer that unsubscribes and stops reading makes its node fetch a learner repeatedly.
//   - If a structure is deleted and re-created while a subscription without a replica is cut off, that subscription
//     attaches to the new incarnation without ErrDeleted.
//
// # What is not here
//
// Package catalog decides the creation of a group. This package only prepares, starts and discards
// replicas for it. Gossip and transport come in through [api.Directory] and [api.Network].
package raftgroup
