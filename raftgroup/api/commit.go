package api

import (
	"fmt"
	"time"
)

// SessionID identifies a session within its structure. Later sessions have greater IDs. Zero means none.
type SessionID uint64

// Commit is the context of one call to a state machine. It is the same on every replica.
type Commit struct {
	// First is the number of the first change. In a call without changes, it is the next change's number.
	First uint64
	// Time is the log time, in UTC. It never decreases.
	Time time.Time
	// Session proposed the changes, or is the subject of a session event. It is zero in OnTimer.
	Session SessionID
	// Position increases with every call.
	Position Position
	// Epoch is zero until the structure's first epoch begins. See copycat.EpochObserver.
	Epoch Epoch
}

// Serial is First, except that it continues from the floor of each epoch. The following changes count up
// from it. In an EpochObserver it never repeats, so it can serve as a fencing token.
func (c Commit) Serial() uint64 { return c.Epoch.Floor + c.First - c.Epoch.First }

// Epoch is the part of a structure's history that follows a restore, a recovery or a re-creation.
type Epoch struct {
	// Floor is greater than all numbers of earlier histories, lost ones included. It is the log time at
	// which the epoch began, in Unix microseconds.
	Floor uint64
	// First is Commit.First of the epoch's first change.
	First uint64
	// Shared is a log index. The calls for later entries, up to OnEpoch, were timers and session expiries that
	// the replaced history did not have. No snapshot covers them, so OnEpoch may renumber their effects.
	Shared uint64
}

// EpochObserver is an optional interface of a StateMachine. See copycat.EpochObserver.
type EpochObserver interface {
	OnEpoch(c Commit)
}

// SessionChange says what happened to a session.
type SessionChange uint8

// The changes of a session.
const (
	SessionOpened SessionChange = iota + 1
	SessionClosed
	SessionExpired
)

// String returns "opened", "closed" or "expired".
func (c SessionChange) String() string {
	switch c {
	case SessionOpened:
		return "opened"
	case SessionClosed:
		return "closed"
	case SessionExpired:
		return "expired"
	}
	return fmt.Sprintf("SessionChange(%d)", uint8(c))
}

// CommitApplier is an optional interface of a StateMachine. See copycat.CommitApplier.
type CommitApplier interface {
	ApplyCommit(c Commit, changes [][]byte) (results []any)
}

// CommitChanges is one log entry of a batch.
type CommitChanges struct {
	Commit  Commit
	Changes [][]byte
}

// BatchApplier is an optional interface of a StateMachine. See copycat.BatchApplier.
type BatchApplier interface {
	CommitApplier
	ApplyCommits(batch []CommitChanges) (results []any, err error)
}

// SessionObserver is an optional interface of a StateMachine. See copycat.SessionObserver.
type SessionObserver interface {
	OnSession(c Commit, change SessionChange)
}

// TimerHandler is an optional interface of a StateMachine. See copycat.TimerHandler.
type TimerHandler interface {
	NextDeadline() time.Time
	OnTimer(c Commit)
}
