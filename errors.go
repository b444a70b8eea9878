package copycat

import (
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/structure/channels"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// ProposalError is an error about one proposal: Structure is the ID of the data
// structure, Proposal the bytes as they were proposed, which belong to whoever receives
// the error, and Err the cause, which errors.Is finds.
// See [github.com/copycat-replication/copycat/raftgroup/api.ProposalError].
type ProposalError = engine.ProposalError

// Causes of a ProposalError.
var (
	// ErrProposalTooLarge: above Config.MaxProposalBytes; it was not proposed.
	ErrProposalTooLarge = engine.ErrProposalTooLarge
	// ErrNilProposal: a nil was proposed.
	ErrNilProposal = engine.ErrNilProposal
	// ErrBufferReused: the program has overwritten a slice that it had sent on the propose channel, while that change was
	// pending. One earlier change may have been committed with wrong bytes. The channel refuses all further changes, with
	// ErrNeverCommitted too. Send a new slice each time, such as bytes.Clone(scanner.Bytes()).
	// CopyCat cannot detect every overwrite: a lone one can commit wrong bytes without this error.
	ErrBufferReused = engine.ErrBufferReused
	// ErrProposalExpired: Config.ProposalTimeout passed; it was not committed and will not be.
	ErrProposalExpired = engine.ErrProposalExpired
	// ErrNeverCommitted: it was not committed and will not be.
	ErrNeverCommitted = engine.ErrNeverCommitted
	// ErrOutcomeUnknown: it may have been committed, or may yet be.
	ErrOutcomeUnknown = engine.ErrOutcomeUnknown
)

// Errors of backup and restore.
var (
	// ErrBackupIncomplete: Backup failed, or the stream being read is that of a failed Backup or lacks
	// keys of a sharded store.
	ErrBackupIncomplete = backupfile.ErrIncomplete
	// ErrBackupCorrupt: the stream is truncated, altered, or not a backup.
	ErrBackupCorrupt = backupfile.ErrCorrupt
	// ErrUnknownShards: the shards of a sharded store cannot be told from those of another, because only
	// servers of feature level 1 have opened it. Open it once, or give its name in the options.
	ErrUnknownShards = shardset.ErrUnknownShards
	// ErrNotEmpty: the target directory of Restore has other content.
	ErrNotEmpty = datadir.ErrNotEmpty
)

// Errors of subscriptions, and of calls about one data structure.
var (
	// ErrNoStandby: AwaitStandby was called in a cluster without a standby site, or for a structure that
	// cannot have a copy there. The text says why.
	ErrNoStandby = raftgroup.ErrNoStandby
	// ErrProvider: the snapshot provider failed or panicked.
	ErrProvider = engine.ErrProvider
	// ErrProviderSlow: the snapshot provider has not returned for 30 s, or has kept the reader of Channels waiting for 10 s.
	ErrProviderSlow = engine.ErrProviderSlow
	// ErrBaseTooLarge: what the first subscription's provider returned is too
	// large (above 32 MiB) to start a data structure with.
	ErrBaseTooLarge = engine.ErrBaseTooLarge
	// ErrExistingData: the subscriber has data that the structure lacks, and loading the structure's state would
	// erase it. The subscription has ended, and the data is unchanged. Import it with CreateFromSnapshot. See Durable.
	ErrExistingData = fault.ErrExistingData
	// ErrNoProvider: a subscription needs a snapshot provider, or a state machine. A program that keeps no
	// copy passes a nil provider to SubscribeToDataStructureWith.
	ErrNoProvider = engine.ErrNoProvider
	// ErrSlowConsumer: the commit channel is full and has not been read for 10 s, or
	// the SnapshotConsumer has not been called for so long after a nil was sent, or a
	// StateMachine has neither returned nor read from its snapshot, or Channels.Applied is overdue.
	// It is said once each time. It also reports a nil that was confirmed without a call of Channels.Snapshot.
	ErrSlowConsumer = engine.ErrSlowConsumer
	// ErrSurplusApplied: Channels.Applied was called with no receive left to confirm. The call was ignored.
	ErrSurplusApplied = channels.ErrSurplusApplied
	// ErrNoSnapshotDue: the SnapshotConsumer or Channels.Snapshot was called before a nil was received,
	// or twice for one.
	ErrNoSnapshotDue = engine.ErrNoSnapshotDue
	// ErrStateMachine: a StateMachine panicked or could not store a change, which ended its subscription,
	// or could not capture or restore its state, which is tried again.
	ErrStateMachine = engine.ErrStateMachine
	// ErrNoResult: a change that Propose waited for is committed, and the StateMachine here
	// has nothing to say of it: it got the change as a part of a snapshot, or not at all.
	ErrNoResult = engine.ErrNoResult
	// ErrSessionEnded: the group took this node for dead and ended the
	// subscription's session; a new one is opened.
	ErrSessionEnded = engine.ErrSessionEnded
	// ErrUpgradeRequired: a state machine needs a feature that a member of its structure's group is
	// too old for. The error is an *UpgradeError.
	ErrUpgradeRequired = engine.ErrUpgradeRequired
	// ErrClockSkew: this node's clock disagrees with the other nodes' clocks. It is only the cause of a Condition.
	ErrClockSkew = fault.ErrClockSkew
	// ErrReadDelayTooShort: the round trip from this node to a structure's leader is too long for its
	// WithReadDelay. It is only the cause of a Condition: reads still succeed.
	ErrReadDelayTooShort = fault.ErrReadDelayTooShort
	// ErrTooManySessions: the structure has as many subscriptions as it may have.
	ErrTooManySessions = engine.ErrTooManySessions
	// ErrDeleted: the data structure was deleted.
	ErrDeleted = engine.ErrDeleted
	// ErrRebuilt: Promote or copycat recover rebuilt the structure from one replica, after its
	// quorum was lost, or a promotion has abandoned it. What this subscription has delivered last may not be part
	// of it any more: subscribe again, and load.
	ErrRebuilt = engine.ErrRebuilt
	// ErrHistoryConflict: this node's replica contradicts its group, because a disk has lost synced
	// writes or was restored from an image. The subscription has ended, and what it delivered may not be part
	// of the structure any more: subscribe again, and load. The replica is quarantined with its data.
	ErrHistoryConflict = engine.ErrHistoryConflict
	// ErrOtherLife: the catalog was rebuilt, and knows another incarnation of the structure
	// than this node's replica. Without a leader, the subscription goes on waiting
	// for one; an operator decides, see docs/operations/recovery.md.
	ErrOtherLife = engine.ErrOtherLife
	// ErrUndelivered: the subscription ended before all of its own committed
	// changes were delivered to it: the structure was deleted or rebuilt, or this
	// node's disk failed. They stand in the order. After a deletion, it is also about the
	// changes of others.
	ErrUndelivered = engine.ErrUndelivered
	// ErrUnknownStructure: there is no data structure of that ID.
	ErrUnknownStructure = catalog.ErrUnknown
	// ErrExists: there is a data structure of that ID.
	ErrExists = catalog.ErrExists
	// ErrInvalidOptions: an option of a structure is out of bounds, or options
	// contradict one another; the text says which.
	ErrInvalidOptions = engine.ErrInvalidOptions
	// ErrReplicaStopped: this node's replica stopped; the cause is wrapped. A *ProposalError wraps it, too.
	ErrReplicaStopped = engine.ErrGroupFailed
	// ErrLeaving: the node is leaving the cluster, or has.
	ErrLeaving = engine.ErrLeaving
	// ErrClosed: the subscription or the node has ended.
	ErrClosed = engine.ErrClosed
)

// Errors of NewCopyCat, of the node, and of finding or creating data structures.
var (
	// ErrConfig: the configuration is not valid; the text names every fault.
	ErrConfig = fault.ErrConfig
	// ErrMalformedID: not the text of an ID.
	ErrMalformedID = id.ErrMalformed
	// ErrMalformedPosition: the bytes or text are not an encoded Position.
	ErrMalformedPosition = engine.ErrMalformedPosition
	// ErrDataDir: the data directory cannot be used.
	ErrDataDir = datadir.ErrUnusable
	// ErrLocked: another node uses the data directory, of another process or of this one.
	ErrLocked = vfs.ErrLocked
	// ErrNewerFormat: the data directory was written by a newer version; or, in
	// StructureStatus.LastError, a snapshot that the replica needs.
	ErrNewerFormat = raftgroup.ErrNewerFormat
	// ErrAddressInUse: another socket listens on a port of this node.
	ErrAddressInUse = fault.ErrAddressInUse
	// ErrListen: this node cannot listen where it is to, for another reason than
	// ErrAddressInUse: most often the address is none of this machine (set
	// BindAddress), or the port is for privileged processes.
	ErrListen = fault.ErrListen
	// ErrNoCluster: none of the peers answered within Config.JoinTimeout.
	ErrNoCluster = gossip.ErrNoCluster
	// ErrOtherVersion: a peer speaks another major version of the protocol; the
	// text names both. It comes wrapped in ErrNoCluster when there is no other peer.
	ErrOtherVersion = gossip.ErrVersion
	// ErrWrongCluster: a peer belongs to another cluster; the text names both.
	ErrWrongCluster = gossip.ErrWrongCluster
	// ErrCatalogUnavailable: the catalog, which decides the creation of a
	// structure, did not answer in time. Structures that exist go on.
	ErrCatalogUnavailable = catalog.ErrCatalogUnavailable
	// ErrNoNodes: a structure cannot be created, since no node can take a replica of
	// it: none is in a data center that its options allow, or those that are do not
	// answer, or leave.
	ErrNoNodes = catalog.ErrNoNodes
	// ErrCantFindEnoughReplicas is the original CopyCat's name for ErrNoNodes.
	ErrCantFindEnoughReplicas = ErrNoNodes
	// ErrNoOtherNode: a node wants to leave, and no other one is alive that could
	// take its replicas. Wrapped in a *LeaveError.
	ErrNoOtherNode = fault.ErrNoOtherNode
	// ErrDiskFull: the data directory's disk is below its reserve, or the log can make no
	// new file: the process has no file descriptor left, the disk no inode, or a quota is used up.
	ErrDiskFull = wal.ErrDiskFull
	// ErrStorageFailed: a write or fsync failed; the node does not write any more.
	ErrStorageFailed = wal.ErrFailed
)

// ErrNotDelivered means that a Call did not reach its handler, so it is safe to repeat.
var ErrNotDelivered = fault.ErrNotDelivered

// ErrPromotionRefused means that Promote has changed nothing, because that could split the cluster or lose data
// needlessly. The text says why, and what to do.
var ErrPromotionRefused = fault.ErrPromotionRefused

// Causes of health conditions.
var (
	// ErrUnreachable: this node cannot connect to a peer that gossip reports alive.
	ErrUnreachable = fault.ErrUnreachable
	// ErrNoQuorum: a group has had no leader for several election timeouts. See RequireQuorum.
	ErrNoQuorum = fault.ErrNoQuorum
	// ErrUnderReplicated: a group has fewer working voters than it should have.
	ErrUnderReplicated = fault.ErrUnderReplicated
	// ErrNoReplica: this node needs a replica of a structure and has no usable one.
	ErrNoReplica = fault.ErrNoReplica
)

// ErrForeignPosition means that a Position is of another cluster, structure or incarnation, or names an entry
// that the log does not have, as after a restore from a backup. If a Durable has stored it, the database is
// unchanged: save what you need, erase the database, and subscribe again.
var ErrForeignPosition = raftgroup.ErrForeignPosition

// ErrDiverged means that copies of a structure had different digests at the same log position.
// Together with ErrStateMachine, it has ended a subscription whose replay reached another state than the acknowledged
// one. Nothing is lost: run the earlier version and call TakeSnapshot, or subscribe with WithAcceptReplay.
var ErrDiverged = engine.ErrDiverged

// DivergenceError is ErrDiverged with the node IDs concerned. Without ErrStateMachine, the subscription continues.
//
//   - Outvoted copies differ from most others. Their snapshots are not adopted.
//   - Tied copies differ from each other, and no digest had the most votes.
//   - Agreeing are the other copies that were compared.
//   - Own says that the subscription which gets the error is outvoted or tied.
//   - Structure and Index say where they disagreed.
//   - SnapshotDisputed says that the adopted snapshot came from one of the copies that disagree.
//   - Replayed says that this copy's replay differs from the digest in the log. The lists are empty.
//
// See [github.com/copycat-replication/copycat/raftgroup/api.DivergenceError].
type DivergenceError = engine.DivergenceError

// ErrDuplicateNode says that another running process has this node's ID, because one of the two
// data directories is a copy of the other. NewCopyCat returns it for a copy whose original
// answers. It is also the cause of ConditionDuplicateNode.
var ErrDuplicateNode = gossip.ErrDuplicateNode

// UpgradeError is ErrUpgradeRequired with the nodes that block a feature. Nodes lists the IDs of the
// structure's members that run an older version, and Unknown those that are down with no known version.
// See [github.com/copycat-replication/copycat/raftgroup/api.UpgradeError].
type UpgradeError = engine.UpgradeError
