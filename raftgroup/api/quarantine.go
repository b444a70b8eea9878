package api

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Quarantine describes a replica that is kept and not used, because it contradicts its group.
type Quarantine struct {
	Group   id.Group
	Replica id.Replica
	// Index is the entry at or before which its log differs from the group's.
	Index uint64
	// Lost says that its log does not differ, but lacks entries up to Index that it had acknowledged.
	Lost bool
	// Leader is the node that ruled so, at the time At.
	Leader id.Node
	At     time.Time
}

// Err returns the reason as an error that wraps ErrHistoryConflict.
func (q Quarantine) Err() error {
	if q.Lost {
		return fmt.Errorf("%w: replica %d has lost entries up to %d that it had acknowledged to the leader on node %s", ErrHistoryConflict, q.Replica, q.Index, q.Leader)
	}
	return fmt.Errorf("%w: replica %d differs from the leader on node %s at or before entry %d, and may hold acknowledged changes that the group has lost",
		ErrHistoryConflict, q.Replica, q.Leader, q.Index)
}

// Conflict says that a replica here and one on another node have contradicted each other.
type Conflict struct {
	Group id.Group
	Peer  id.Node
	// Err wraps ErrHistoryConflict.
	Err error
	// Disputed says that no leader has ruled yet which replica is right. The one here serves no reads.
	Disputed bool
}
