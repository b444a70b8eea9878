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

// SessionObserver is an optional interface of a StateMachine. See copycat.SessionObserver.
type SessionObserver interface {
	OnSession(c Commit, change SessionChange)
}

// TimerHandler is an optional interface of a StateMachine. See copycat.TimerHandler.
type TimerHandler interface {
	NextDeadline() time.Time
	OnTimer(c Commit)
}
