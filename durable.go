package copycat

import "github.com/copycat-replication/copycat/raftgroup"

// ErrForeignPosition means that a Position is of another cluster, structure or incarnation, or names an entry
// that the log does not have, as after a restore from a backup.
var ErrForeignPosition = raftgroup.ErrForeignPosition

// Durable is a StateMachine that keeps its state in storage of its own, and resumes from there without
// Restore and without an initial Capture. Each call of ApplyCommit, OnTimer and OnSession must store
// Commit.Position atomically with its effect, or panic. Each effect then happens once, across crashes.
//
// Restore is still needed, for a copy that is new or older than its node's newest snapshot. It must erase
// the stored position before it changes any data, or atomically with that.
type Durable interface {
	CommitApplier

	// AppliedPosition returns the stored position, or the zero Position. Subscribe calls it, and returns
	// its error as ErrStateMachine. A foreign position leaves the state untouched: Subscribe returns
	// ErrForeignPosition, or the subscription ends with it once the replica can tell.
	AppliedPosition() (Position, error)

	// SavePosition stores a position without a change of the data. It is called like Apply: after a snapshot
	// was restored, and at each position where the structure takes one. An error ends the subscription.
	SavePosition(p Position) error
}
