// Package archive backs a cluster up continuously, and restores it as it was at any second.
//
// [Run] copies each structure's committed changes to a [Store], about once a second. It needs no subscriber and
// no keys. Call it on any number of nodes: one works, and another continues if that one fails.
//
// [Open] reads one moment of the archive as an ordinary backup, for [copycat.Restore], [copycat.RestoreStructure]
// and [copycat.VerifyBackup]. The backup holds nothing that was proposed after the requested time, and everything
// that was acknowledged three intervals before it. If the archive cannot prove that, Open fails and names the
// nearest moments for which it can. [Describe] lists what can be restored.
//
// Each cluster writes a timeline of its own, and so does a cluster after a restore, a promotion or a step back
// of its clock. So several can use one store without harming each other. Open picks a timeline only by recorded
// descent, and otherwise returns an [*AmbiguousError].
//
// Let no rule expire current objects: the archiver deletes what
// is no longer needed, and the objects of an idle structure are needed however old they are.
//
// docs/operations/archive.md is the manual, and docs/design/archive.md the design.
package archive

// Design decisions about the archive:
//
//   - The working archiver keeps its work when a lower node ID returns. Each takeover costs a gap, and rereads up to
//     600 rounds.
//   - Host.ReadLog stands beside Host.Tail. An export's head needs the commits and options at its last entry. Tail
//     cannot tell them, reads only from the leader, and waits out a read delay, which would stall every other
//     structure's round.
//   - A new base depends on the size of a fresh export, not on that of the old base. It gains nothing for a structure
//     that only grows.
//   - A checkpoint lists the uploads in flight. Retention is then exact. A grace period would keep garbage, or delete a
//     slow upload.
//   - A timeline's first writer decides that a cluster has no ancestors. A record made at the founding would leave the
//     clusters of earlier releases to be told apart by time, even if they are first archived now.
//   - A step back is measured from the last quiet poll, not from the last round. Otherwise a restore of an idle minute
//     could hold changes made after the step.
//   - Bases have parts of 4 MiB, compressed with S2. Several parts are in memory at once, and the archiver shares its
//     CPU with commits.

// Which archiver writes:
//
// The archivers agree through their polls which of them works, but that only saves work. Safety comes from the store:
// only one Create of a round's number succeeds, and all other objects have random names or belong to that round. After
// an unknown outcome the writer reads the object and compares it. After any lasting error it forgets what it knew, and
// starts again from the store. A writer needs the catalog's quorum. If two writers meet after a promotion, that of the
// later timeline keeps the work.

// The nodes' part in archiving:
//
// Each poll tells a replica which index the archive still needs, and the replica keeps its log from there, within the
// bounds. Polls also carry the lag, the last failure and the last hour's events, so every node can report them, and the
// lag grows when polls stop. While one archive is polled, a silent one warns only if its archiver's node is down, so
// changing stores needs no command.

// Where the rules about time, timelines and retention are, with their reasons:
//
//   - clock.go: the cluster's clock, and how a step back ends a timeline with an empty, sealed round.
//   - descent.go and choose.go: which clusters one was restored from, and which timeline a restore takes.
//   - succession.go and ambiguity.go: whether a restored cluster has replaced its ancestor, judged by each structure's
//     count of commits.
//   - retention.go: what is deleted. No single interval between checkpoints is trusted, so a cluster that runs only
//     briefly each day keeps nine days instead of seven.
//   - identity.go and upkeep.go: the checks that the store is the same, and still has its objects.
//   - sharded.go: the order in which a round reads a growing store. Stores are recognized by their labels in the
//     catalog. Without them, the restore refuses a moment that lacks keys.
