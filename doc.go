// Package copycat replicates data structures between programs, across machines and data centers. A
// program keeps its map, queue or index in its own memory. CopyCat delivers the changes to all
// subscribers of the structure in one order and exactly once, after a majority has them on disk. Each
// structure is a Raft group of its own, and there is no server to run.
//
// With a config from [DefaultConfig], these lines start a node and add to a replicated counter.
// The [package example] is the whole program.
//
//	cc, err := copycat.NewCopyCat(config) // without peers, a one-node cluster
//	check(err)
//	defer cc.Shutdown()
//
//	visits, err := copycat.TypedMachine[int, int, int]{
//		Apply: func(total *int, delta int, _ copycat.Commit) int { *total += delta; return *total },
//	}.Subscribe(ctx, cc, copycat.NamedID("visits"))
//	check(err)
//	total, err := visits.Propose(ctx, 1) // returns once a majority has the change on disk
//
// In the repository, docs/guide/getting-started.md runs one program as one node and then as three.
//
// # Starting a node
//
// [NewCopyCat] starts a node from a [Config], usually one per program, each with its own data directory.
// Begin with [DefaultConfig], because a Config literal has random ports, at which peers do not look for the node.
// [Config.ParseFlags] reads flags and the environment.
// [CopyCat.Shutdown] stops the node for a restart, and [CopyCat.Leave] removes it from the cluster.
//
// # Replicating data
//
// The first subscriber creates a structure. [NamedID] gives all programs the same ID for a name.
// Choose the API by where your state lives:
//
//   - [TypedMachine] replicates a Go value of your own, given one function that applies a change. Start here.
//   - The ready-made structures below [github.com/copycat-replication/copycat/structures] need no
//     replication code: a map, a sharded store, a lock, a leader election, a membership group, a
//     queue, an event log and a single value.
//   - A [StateMachine], passed to [SubscribeWith], suits a large state, because it controls its own encoding and streams
//     its snapshots. It can add timers ([TimerHandler]), sessions ([SessionObserver]) and events ([Feed]).
//   - A [Durable] state machine keeps its state in a database.
//     Package [github.com/copycat-replication/copycat/copycatbolt] has one for bbolt.
//   - [CopyCat.SubscribeToDataStructure] exchanges changes as bytes over channels, for a program that runs the apply
//     loop itself. [SubscribeToDataStructureWith] adds a handle that waits for writes and for current reads, and serves
//     programs that only write.
//   - The module [github.com/copycat-replication/copycat/hashiraft] runs an FSM that was written for hashicorp/raft.
//
// A promotion, a recovery or an undo ends subscriptions. A long-running program opens them through [KeepOpen].
//
// Reads are local, and a [ReadLevel] says how current they must be. Package
// [github.com/copycat-replication/copycat/copycattest] checks state machines and starts clusters for tests.
//
// # Operating
//
// [Backup] streams the structures of a running cluster. [Restore] turns a backup into a new cluster, and
// [RestoreStructure] brings one structure back into a running one. [ReplaceStructure] undoes writes to a live
// structure. [CopyCat.Status], [CopyCat.WaitHealthy],
// [CopyCat.Events] and [CopyCat.WriteMetrics] report on a node, and package
// [github.com/copycat-replication/copycat/admin] serves a status page. With [WithKeyring] or
// [Encrypted], nodes and backups hold only ciphertext.
//
// # Guarantees
//
// Every subscriber sees the same sequence of changes, of which a prefix may be replaced by a snapshot. A
// proposal appears in it once or never, and the proposer is told if it never will or if that is unknown.
// docs/README.md is the index of the manual, and docs/faults.md says what each fault does.
//
// [package example]: https://pkg.go.dev/github.com/copycat-replication/copycat#example-package
package copycat
