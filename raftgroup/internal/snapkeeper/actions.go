package snapkeeper

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// Action is something that the replica must do. It carries out an event's actions in their order.
type Action interface{ isAction() }

// Signal is an action without arguments.
type Signal uint8

// The signals.
const (
	RemoveOld        Signal = iota + 1 // remove the files that are neither named nor pinned
	FreeSpace                          // the same, with the previous snapshot, and before the next file is written
	ShowStatus                         // the result of FetchError may have changed
	TrimLog                            // drop the log before the held snapshot now
	WakeLeader                         // a quiesced follower is about to work, and will expect heartbeats
	WatchSpace                         // call TakeNewest when the node can no longer afford a long log
	WatchWAL                           // call ShortenLog when the WAL no longer has space for an extended log
	AskVotersToFetch                   // have the other voters take the newest snapshot
	WantSnapshot                       // if this replica leads, request a snapshot although none is due
	RequestShared                      // request a snapshot that every replica takes
)

// Purpose says which event takes the result of a Fetch.
type Purpose uint8

// The purposes.
const (
	ForLog   Purpose = iota // Fetched
	ForOffer                // OfferFetched
	ForStart                // StartFetched
)

type (
	// Pin keeps a file that no frame names yet, until the matching Unpin.
	Pin struct{ Ref snapshot.Ref }
	// Unpin undoes one Pin.
	Unpin struct{ Ref snapshot.Ref }
	// Name says which files the newest durable frame names.
	Name struct{ Held, Previous snapshot.Ref }

	// Fetch gets a file onto this node, unless it is here. Holder may be zero.
	Fetch struct {
		Ref     snapshot.Ref
		Holder  id.Node
		Purpose Purpose
	}
	// Search asks the other replicas for their snapshots, because nobody has supplied the held one. The replica restarts
	// from a newer or an older one if it can, and otherwise calls SearchEnded.
	Search struct{ Lost snapshot.Ref }
	// Adopt writes a frame that names a snapshot and compacts the log. Adopted follows.
	Adopt struct {
		Ref   snapshot.Ref
		State *grouplog.State
	}
	// EnsureSpare checks that one of some nodes holds a snapshot at or after From, or else has one of them fetch Held.
	// SpareMissing follows if neither works. Voters is a hash that tells checks of the same snapshot apart.
	EnsureSpare struct {
		Nodes  []id.Node
		From   uint64
		Held   snapshot.Ref
		Voters uint64
	}

	// Announce proposes an announcement.
	Announce struct{ Record *grouppb.SnapshotAnnounce }
	// Request proposes a request for a snapshot.
	Request struct{ Record *grouppb.SnapshotRequest }

	// ShowError puts an error into the replica's status.
	ShowError struct{ Err error }
	// Warn logs a message about a snapshot. Peer and Err may be zero.
	Warn struct {
		Message string
		Index   uint64
		Peer    id.Node
		Err     error
	}
)

func (Signal) isAction()      {}
func (Pin) isAction()         {}
func (Unpin) isAction()       {}
func (Name) isAction()        {}
func (Fetch) isAction()       {}
func (Search) isAction()      {}
func (Adopt) isAction()       {}
func (EnsureSpare) isAction() {}
func (Announce) isAction()    {}
func (Request) isAction()     {}
func (ShowError) isAction()   {}
func (Warn) isAction()        {}
