package copycat

import "github.com/copycat-replication/copycat/raftgroup"

// Position identifies one call to a state machine: the cluster, the structure and its incarnation, the
// log entry, and the call within that entry. It is comparable, and has the methods IsZero, Index, Compare,
// String, MarshalBinary, UnmarshalBinary, MarshalText and UnmarshalText.
//
// Keep only its Index in replicated state: after copycat recover, old entries are replayed under the
// new incarnation.
type Position = raftgroup.Position

// Commit is the context of one call to a state machine. It is the same on every replica.
//
//   - First is the number of the first change. In a call without changes, it is the next change's number.
//   - Time is the log time, in UTC. It never decreases.
//   - Session proposed the changes, or is the subject of a session event.
//   - Position increases with every call.
type Commit = raftgroup.Commit

// CommitApplier is a StateMachine that needs the time, proposer or position of its changes.
type CommitApplier interface {
	// ApplyCommit is called instead of Apply, under the same contract, with the changes of one log entry.
	ApplyCommit(c Commit, changes [][]byte) (results []any)
}

// SessionID identifies a session within its structure. Every subscription proposes through a session.
// Later sessions have greater IDs. Zero means none.
type SessionID = raftgroup.SessionID

// SessionChange says what happened to a session.
type SessionChange = raftgroup.SessionChange

// A session opens once and ends once, as closed or as expired.
const (
	// SessionOpened precedes the session's first change.
	SessionOpened = raftgroup.SessionOpened
	// SessionClosed means that the session's node ended it, usually by Unsubscribe.
	SessionClosed = raftgroup.SessionClosed
	// SessionExpired means that it timed out, its node restarted, or the structure was rebuilt.
	SessionExpired = raftgroup.SessionExpired
)

// SessionObserver is a StateMachine that tracks sessions, for example to release a dead owner's lock.
type SessionObserver interface {
	// OnSession reports a change of the session c.Session, in log order. It is called like Apply and must
	// be as deterministic. Events that a snapshot covers are not repeated after Restore.
	OnSession(c Commit, change SessionChange)
}
