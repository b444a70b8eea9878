package api

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
)

// Package raftgroup exports these errors, and documents each.

// Errors about a proposal. They reach the user inside a *ProposalError.
var (
	ErrProposalTooLarge = errors.New("proposal is too large")
	ErrNilProposal      = errors.New("a proposal must not be nil")
	ErrProposalExpired  = errors.New("proposal expired before it was committed")
	ErrNeverCommitted   = errors.New("proposal was never committed")
	ErrOutcomeUnknown   = errors.New("outcome of the proposal is unknown")
)

// Errors about a structure or a subscription.
var (
	ErrTooManySessions = errors.New("too many sessions on this data structure")
	ErrSessionEnded    = errors.New("session was ended by its group, which took this node for gone; a new one is opened")
	ErrDeleted         = errors.New("data structure was deleted")
	ErrRebuilt         = errors.New("data structure was rebuilt from one of its replicas")
	ErrHistoryConflict = errors.New("replicas have conflicting histories")
	ErrOtherLife       = errors.New("the catalog has another life of the data structure than this node's replica")
	ErrClosed          = errors.New("closed")
	ErrNoSnapshotDue   = errors.New("no snapshot is due: call the consumer once for each nil on the commit channel")
	ErrProvider        = errors.New("snapshot provider failed")
	ErrNoProvider      = errors.New("snapshot provider or state machine must not be nil; a program that keeps no copy passes a nil provider to SubscribeToDataStructureWith")
	ErrBaseTooLarge    = errors.New("the first snapshot is too large to start a data structure with")
	ErrProviderSlow    = errors.New("snapshot provider has not returned")
	ErrSlowConsumer    = errors.New("the consumer takes no changes")
	ErrUndelivered     = errors.New("the subscription ended before all committed changes were delivered that it was to get")
	ErrStateMachine    = errors.New("state machine failed")
	ErrNoResult        = errors.New("the change was committed, but there is no result of it here")
	ErrNotLeader       = errors.New("not the leader")
	ErrUnknownGroup    = errors.New("no replica of this data structure on this node")
	ErrGroupFailed     = errors.New("replica stopped")
	ErrLeaving         = errors.New("node leaves the cluster")
	ErrBusy            = errors.New("busy")
)

// ProposalError is an error about one proposal.
type ProposalError struct {
	Structure id.Structure
	Proposal  []byte // the bytes as they were proposed; they belong to who receives the error
	Err       error
	Name      string // of the structure, if RecordName has given it one
}

// Error says what happened, to how many bytes, and of which structure.
func (e *ProposalError) Error() string {
	return fmt.Sprintf("structure %s: proposal of %d bytes: %v", withName(e.Structure, e.Name), len(e.Proposal), e.Err)
}

func withName(s id.Structure, name string) string {
	if name == "" {
		return s.String()
	}
	return fmt.Sprintf("%s (%q)", s, name)
}

// Unwrap makes errors.Is see the cause.
func (e *ProposalError) Unwrap() error { return e.Err }

// Errors about snapshot files.
var (
	ErrSnapshotLost     = errors.New("snapshot file is missing or corrupt")
	ErrForeignSnapshots = errors.New("the snapshots belong to another node")
)
