package raftgroup

import "github.com/copycat-replication/copycat/raftgroup/api"

// Errors about a proposal. They reach the user inside a *ProposalError.
var (
	// ErrProposalTooLarge says that a proposal is above the limit; it was not proposed.
	ErrProposalTooLarge = api.ErrProposalTooLarge
	// ErrNilProposal says that nil was proposed; nil means "load a snapshot" on the way back.
	ErrNilProposal = api.ErrNilProposal
	// ErrProposalExpired says that the deadline passed first; the proposal was never
	// committed and never will be.
	ErrProposalExpired = api.ErrProposalExpired
	// ErrNeverCommitted says that the proposal was not committed and never will be.
	ErrNeverCommitted = api.ErrNeverCommitted
	// ErrOutcomeUnknown says that the proposal may or may not have been committed.
	ErrOutcomeUnknown = api.ErrOutcomeUnknown
)

// Errors about a structure or a subscription.
var (
	// ErrTooManySessions says that the structure has as many proposing subscriptions as it
	// may have.
	ErrTooManySessions = api.ErrTooManySessions
	// ErrSessionEnded says that the group ended the subscription's session; a new one is opened.
	ErrSessionEnded = api.ErrSessionEnded
	// ErrDeleted says that the data structure was deleted.
	ErrDeleted = api.ErrDeleted
	// ErrRebuilt says that an operator rebuilt the structure from one replica,
	// after its quorum was lost: commits of the old life may be missing in it.
	ErrRebuilt = api.ErrRebuilt
	// ErrHistoryConflict says that two replicas contradict each other, because a disk has lost
	// synced writes or was restored from an image.
	ErrHistoryConflict = api.ErrHistoryConflict
	// ErrOtherLife says that the catalog, which was rebuilt in between, knows another
	// life of the structure than the replica here, which nobody leads: whether the
	// one here was deleted is not known, so it is kept until an operator decides.
	ErrOtherLife = api.ErrOtherLife
	// ErrClosed says that the subscription, the host or the node is closed.
	ErrClosed = api.ErrClosed
	// ErrNoSnapshotDue says that a SnapshotConsumer was called without a nil on the commit
	// channel before it.
	ErrNoSnapshotDue = api.ErrNoSnapshotDue
	// ErrProvider says that the user's snapshot provider failed or panicked.
	ErrProvider = api.ErrProvider
	// ErrNoProvider says that a subscription needs a snapshot provider, or a state machine.
	ErrNoProvider = api.ErrNoProvider
	// ErrBaseTooLarge says that what the first subscriber brings along is above
	// 32 MiB. Start with less, and propose the rest.
	ErrBaseTooLarge = api.ErrBaseTooLarge
	// ErrProviderSlow says that the user's snapshot provider has not returned for a long time.
	ErrProviderSlow = api.ErrProviderSlow
	// ErrSlowConsumer says that nobody has read the commit channel for a long time, or
	// that a state machine has not returned.
	ErrSlowConsumer = api.ErrSlowConsumer
	// ErrUndelivered says that a subscription ended before it was handed all of its
	// own changes that were committed, or all of anybody's before a deletion: nothing comes
	// any more from where it would get them. They stand in the order all the same.
	ErrUndelivered = api.ErrUndelivered
	// ErrStateMachine says that the user's state machine panicked, which ends its
	// subscription, or that it could not capture or restore its state.
	ErrStateMachine = api.ErrStateMachine
	// ErrNoResult says that a change was committed, and that what the state machine here
	// made of it is not known: it got the change as a part of a snapshot, or not at all.
	ErrNoResult = api.ErrNoResult
	// ErrNotLeader says that the replica asked does not lead its group.
	ErrNotLeader = api.ErrNotLeader
	// ErrUnknownGroup says that this node has no replica of that structure.
	ErrUnknownGroup = api.ErrUnknownGroup
	// ErrGroupFailed says that this node's replica stopped; the cause is wrapped.
	ErrGroupFailed = api.ErrGroupFailed
	// ErrLeaving says that this node leaves its cluster and gets no new replicas.
	ErrLeaving = api.ErrLeaving
	// ErrBusy says that a bounded queue is full.
	ErrBusy = api.ErrBusy
)

// ProposalError is an error about one proposal. See [api.ProposalError].
type ProposalError = api.ProposalError

var (
	// ErrSnapshotLost says that the log refers to a snapshot whose file is missing or corrupt.
	ErrSnapshotLost = api.ErrSnapshotLost
	// ErrForeignSnapshots says that a snapshot directory was not written together with the log.
	ErrForeignSnapshots = api.ErrForeignSnapshots
)

// ErrDiverged means that copies of a structure had different digests at the same log position.
var ErrDiverged = api.ErrDiverged

// DivergenceError names the nodes whose copies disagree. See [api.DivergenceError] and copycat.DivergenceError.
type DivergenceError = api.DivergenceError
