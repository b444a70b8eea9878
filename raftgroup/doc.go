// Package raftgroup is CopyCat's engine: a host of many raft groups on one
// node, and for each group its log's meaning, its sessions, its snapshots, its
// membership, and the subscriptions that hang on it.
//
// # How the parts fit
//
// A [Host] owns the groups of a node. Groups with something to do stand in one
// queue; a fixed pool of workers takes them off and runs their step, one
// worker at a time for a group, so that a group's state needs no lock. A step
// takes what is in the group's mailbox (messages, answers of the log store,
// calls), gives it to raft, and lets raft's effects out: appends to the log
// store, which answers through the mailbox when they are durable; messages to
// the network; committed entries to the apply cursor.
//
// What the log says is a pure function of it, the type State of package grouplog:
// which proposals count, who the members are, which snapshot is due and which
// is the newest. It never looks into a payload, so a detached replica keeps
// the same state as an interactive one.
//
// A [Subscription] is the user's end. Its pump moves proposals from the
// propose channel into the window of its proposer, which the group's step
// owns: there they are numbered, packed into batch entries, sent, and sent
// again when the log shows that something was lost. Its delivery walks the
// committed log behind the apply cursor with a cursor, and a state, of its own.
//
// With a [StateMachine] there are no channels: delivery calls it (subscription_machine.go),
// proposals come by Send and ProposeAndWait (subscription_reply.go), and reads can wait for all
// that is committed (subscription_barrier.go).
//
// # Why a cursor has a state of its own
//
// A snapshot labelled N must hold membership and sessions as of N, and it is
// made where the consumer stands, which may be far behind the apply cursor.
// Instead of keeping a history of memberships back to the slowest cursor, each
// delivery cursor runs the same pure function over the same entry headers: its
// state is that of its own place by construction, and it decides what counts
// by itself. The price is that headers are read once more for each
// subscription; a header costs some fifty nanoseconds and stands for a batch.
//
// # Where a snapshot is made
//
// The leader asks for one through the log: the entry that carries the request
// is the place of the snapshot, and names the session that makes it. So the
// place is the same for everybody, a request survives its leader, and the
// rendezvous with the consumer (subscription_rendezvous.go) happens when that session's
// delivery comes to the entry.
//
// # Where to look
//
// The beginning of a file's name says what it belongs to: the host, a group, its
// leader, a replica, a snapshot or a subscription. In this order the files explain one
// another:
//
//   - What the log of a group says: package grouplog (internal/grouplog), a pure
//     function of the log. It has the format of the entries, sessions, membership, and
//     the two cores of a subscription: its proposer and its cursor.
//   - The host, and whose turn it is: host.go, config.go, options.go, interfaces.go,
//     host_registry.go, host_scheduler.go. What must not run in a step: host_tasks.go,
//     host_ratelimit.go.
//   - A group's step: group.go, group_mailbox.go, group_append.go, group_apply.go,
//     group_storage.go, group_activestate.go.
//   - Messages between replicas: group_wire.go, group_validate.go, group_relay.go,
//     host_peers.go, and package raftcodec (internal/raftcodec). Those that wait for
//     room: leader_backlog.go. Commits that followers find out by themselves:
//     group_commithint.go. Calls between hosts: host_rpc.go.
//   - Proposing: subscription.go, subscription_pump.go, subscription_semaphore.go,
//     subscription_propose.go, subscription_sessions.go, subscription_orphansessions.go,
//     subscription_retry.go, subscription_errqueue.go, subscription_unsubscribe.go, subscription_lastmaker.go.
//   - Delivery: subscription_delivery.go, subscription_commitchannel.go,
//     subscription_backfill.go, subscription_base.go,
//     subscription_rendezvous.go. With a state machine: subscription_machine.go,
//     subscription_reply.go, subscription_barrier.go.
//   - Snapshots: snapshot.go, snapshot_audit.go, snapshot_fetch.go, snapshot_files.go, snapshot_line.go, snapshot_room.go, snapshot_transfers.go.
//   - What a leader looks after: leader.go, leader_sessions.go, leader_origins.go, group_readindex.go. Where
//     replicas should be: package planner (internal/planner), a pure function. How they
//     get there: leader_rebalancer.go, leader_failuredetector.go, leader_placement.go,
//     leader_addreplica.go, group_confchange.go, group_toldmembership.go.
//   - Clocks and elections: group_raftclock.go, group_slowclock.go, group_coalesce.go,
//     group_earlycampaign.go. Groups with nothing to do: group_quiet.go, host_watch.go,
//     host_pings.go.
//   - The life of a replica: replica_birth.go, replica.go, replica_join.go,
//     replica_standing.go, replica_offline.go, replica_deletion.go, host_vacate.go.
//     After damage: replica_entryrepair.go, host_setaside.go, host_stopped.go,
//     replica_rebuild.go, replica_supersede.go. After a disk went back in time:
//     group_history.go, group_conflict.go, host_conflicts.go, replica_quarantine.go.
//   - What is told: status.go, events.go, errors.go, host_explain.go, host_health.go,
//     host_healthserver.go, subscription_obstacles.go, inspect.go. What operators change: host_admin.go.
//   - For simulations: manual.go.
//
// # What is not here
//
// Births are decided by package catalog; this package only prepares, starts
// and discards replicas for it. Gossip and transport come in through the
// interfaces in interfaces.go.
package raftgroup
