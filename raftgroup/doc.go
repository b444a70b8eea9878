// Package raftgroup runs many Raft groups on one node, in a [Host], over one log store and one network.
// It is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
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
//     Others reach a step through typed requests.
//   - internal/subscription has everything that calls user code or waits for it.
//   - internal/rebalance is the leader's membership policy, and internal/planner its pure core.
//   - internal/balance picks the moves that even out the nodes of a data center.
//   - internal/snapfiles, liveness, clustertime, lease, hostenv and sched are services that the groups of a node share.
//   - internal/grouplog defines what a group's log means, and internal/readdelay when an entry becomes
//     visible. internal/wire and raftcodec encode messages.
//   - [api] declares the types and errors that this package exports as aliases. internal/position has the content of a Position.
//
// Tests of whole hosts are in internal/hosttest.
//
// # Where to look
//
//   - Exported names of the internal packages: commit.go, errors.go, features.go, succession.go, group.go, options.go,
//     readdelay.go, session.go, subscription.go, subscription_reads.go, types.go.
//   - The host and its lists: config.go, host.go, host_registry.go, host_subscribers.go, host_stored.go, host_callbacks.go.
//   - Creating and joining: host_birth.go, host_join.go, host_joiner.go.
//   - Removal and recovery: host_offline.go, host_deletion.go, host_vacate.go, host_stopped.go,
//     host_setaside.go, host_supersede.go, superseded.go, rebuild.go, host_rebuild.go, snapshot_audit.go.
//   - Backup and restore: host_export.go, host_import.go, host_readlog.go. Copies outside a group: mirror.go.
//   - Other hosts: host_rpc.go, host_peers.go, host_pings.go, host_admin.go, host_time.go.
//   - Status and health: host_status.go, host_explain.go, host_health.go, host_healthserver.go,
//     host_standby.go, inspect.go.
//   - Balancing: host_balance.go, host_load.go.
//   - For simulations: manual.go.
//
// # What is not here
//
// Package catalog decides the creation of a group. This package only prepares, starts and discards
// replicas for it. Gossip and transport come in through [Directory] and [Network].
package raftgroup
