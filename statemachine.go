package copycat

import (
	"io"
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// StateMachine is your copy of a data structure, in a form that CopyCat calls. It is the alternative to subscribing with
// channels. CopyCat calls Apply, Capture and Restore from one goroutine at a time, so they need no lock against each
// other. Code that reads the state needs a lock against Apply and Restore.
//
// All subscribers of a structure must reach the same state from the same changes, whether they use a state machine or
// channels. So Apply must depend only on the state and the changes, and never on the clock, on random numbers or on the
// order of a Go map. Package copycattest has a test for that. To use time or sessions, implement [CommitApplier],
// [TimerHandler] or [SessionObserver].
//
// After a restart, the program subscribes with an empty state machine. CopyCat then delivers the whole structure: a
// snapshot, if there is one, and the changes after it. A program that keeps its state in a database of its own
// implements [Durable].
type StateMachine interface {
	// Apply applies the next committed changes, in order. first is the number of the first change, and the others follow
	// without a gap. A change has the same number on every node. The numbers begin at 1, and no number is used for two
	// changes in one incarnation of a structure. A structure that is deleted and created again begins at 1 again.
	//
	// The results are optional, and answer the changes one by one. Each result goes to the call of Propose that waits
	// for that change on this node. A result that is nil, or missing at the end of the slice, means no result.
	//
	// The state machine owns the bytes of each change, and may keep or modify them. It must not keep the outer slice,
	// which CopyCat reuses. Small changes share allocations of up to 14 KiB, and one change that you keep holds its
	// whole allocation in memory. So copy the bytes that you keep for long. A [ChangeBorrower] gets no copy of its own.
	//
	// Apply cannot refuse a change, because the change is committed already. If you skip a change that you do not know,
	// return an error from Capture until the next Restore, because another version of the program may have applied it.
	//
	// A panic ends this subscription with ErrStateMachine, and affects nothing else. A new subscription receives the
	// same change again, so fix Apply first. An Apply that blocks stalls only its own subscription.
	Apply(first uint64, changes [][]byte) (results []any)

	// Capture captures the present state for a snapshot, and returns a function that writes it. Changes wait for Capture,
	// so it must be quick. Copy a small state, or use the snapshot that an immutable structure or a database offers.
	//
	// CopyCat calls write once, from another goroutine, while Apply continues. The writer keeps none of the bytes that
	// it is given. It slows down on a busy node, and fails if CopyCat abandons the snapshot. So write must release what
	// Capture has taken, whether it succeeds or fails. An error reaches the error channel as ErrStateMachine, and CopyCat
	// asks another subscriber for the snapshot.
	//
	// CopyCat also calls Capture at the start of a subscription, before any other method, as [SnapshotProvider] describes.
	// That first state is written at once, and may have up to 32 MiB. If it is larger and the structure has had no change, the
	// subscription ends with ErrExistingData: see also [DataOwner]. CopyCat refuses a later snapshot that is empty or the same as the first
	// state, until the state machine has written a different one. Implement [StateSizer] to lift that rule.
	Capture() (write func(io.Writer) error, err error)

	// Restore replaces the whole state with a snapshot that Capture has written, on this node or on another one. An
	// empty snapshot is the state of a structure that began without data.
	//
	// An error reaches the error channel as ErrStateMachine. CopyCat calls Restore again after a second, unless the
	// subscription is ending, and applies no change until Restore has succeeded. Only after such an error may a snapshot
	// be older than the changes that were applied before. CopyCat then applies the changes after that snapshot again,
	// with the same numbers.
	Restore(from io.Reader) error
}

// StateSizer is a StateMachine that can tell its size. CopyCat then takes a snapshot as soon as the state is much
// smaller than the stored snapshot and log. Otherwise it learns that a state has shrunk only after more writes.
// It also declares that every snapshot is the whole state, even an empty one: see [AllowEmpty].
type StateSizer interface {
	// StateSize estimates how many bytes Capture would write, erring on the high side. It is called like Apply,
	// and often: keep a running total. A negative result means unknown.
	StateSize() int64
}

// ChangeBorrower is a StateMachine that neither keeps nor modifies the bytes of a change. It receives the log's own
// bytes instead of a copy, which saves CPU time with large changes.
//
// CopyCat reuses those bytes for other data once Apply, ApplyCommit or ApplyCommits has returned. So the state and the
// results must not refer to them, and no other goroutine may read them later. A decoder that works in place, or whose
// result points into its input, breaks that rule. CheckStateMachine in package copycattest tests it.
type ChangeBorrower interface {
	// BorrowsChanges only marks the type. CopyCat never calls it.
	BorrowsChanges()
}

var _ ability.Borrower = ChangeBorrower(nil)

// Position identifies one call to a state machine: the cluster, the structure and its incarnation, the
// log entry, and the call within that entry. That of a FeedEvent, or of a TypedMachine's change, may be
// inside a call. It is comparable.
//
// Keep only its Index in replicated state: after copycat recover, old entries are replayed under the
// new incarnation.
//
// It is an alias of [github.com/copycat-replication/copycat/raftgroup/api.Position], with these methods:
//
//   - [github.com/copycat-replication/copycat/raftgroup/api.Position.IsZero]
//   - [github.com/copycat-replication/copycat/raftgroup/api.Position.Index] returns the index of the log entry.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Position.Compare] orders two positions.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Position.String] describes the position for logs.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Position.MarshalText] encodes it for URLs, headers and cookies.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Position.UnmarshalText]
//   - [github.com/copycat-replication/copycat/raftgroup/api.Position.MarshalBinary]
//   - [github.com/copycat-replication/copycat/raftgroup/api.Position.UnmarshalBinary]
type Position = engine.Position

// Commit is the context of one call to a state machine. It is the same on every replica.
//
//   - First is the number of the first change. In a call without changes, it is the next change's number.
//   - Time is the log time, in UTC. It never decreases.
//   - Session proposed the changes, or is the subject of a session event.
//   - Position increases with every call.
//   - Epoch gives a floor for counters that must never repeat. See EpochObserver.
//
// It is an alias of [github.com/copycat-replication/copycat/raftgroup/api.Commit], with one method:
//
//   - [github.com/copycat-replication/copycat/raftgroup/api.Commit.Serial] is like First, but never repeats after
//     a restore or a recovery. Use it as a fencing token.
type Commit = engine.Commit

// CommitApplier is a StateMachine that needs the time, proposer or position of its changes.
type CommitApplier interface {
	// ApplyCommit is called instead of Apply, under the same contract, with the changes of one log entry.
	ApplyCommit(c Commit, changes [][]byte) (results []any)
}

// CommitChanges is one log entry of a batch. Its fields Commit and Changes are the arguments of ApplyCommit.
// See [github.com/copycat-replication/copycat/raftgroup/api.CommitChanges].
type CommitChanges = engine.CommitChanges

// BatchApplier is a CommitApplier that takes several log entries in one call. A [Durable] then needs one transaction
// for a backlog, and one for all the writes that commit while its previous transaction runs.
type BatchApplier interface {
	CommitApplier

	// ApplyCommits is called instead of ApplyCommit, under the same contract, with the entries that are waiting. It
	// returns one result for each change of the batch, in order. A Durable stores the Position of the last entry.
	// The batch and its slices of changes are used again after the call.
	//
	// An error means that the storage has failed, and is no way to refuse a change. It ends the subscription as a panic
	// does, with an ErrStateMachine that wraps it. The results are then ignored.
	//
	// Copies get different batches, so the state and the results must not depend on where a batch ends. A batch has at
	// least one entry, and ends once it has 4,096 changes or 4 MiB, or before any other call to the state machine.
	// A TimerHandler gets one entry at a time, because each entry may set a deadline that the next one has reached.
	ApplyCommits(batch []CommitChanges) (results []any, err error)
}

// SessionID identifies a session within its structure. Every subscription proposes through a session.
// Later sessions have greater IDs. Zero means none.
// See [github.com/copycat-replication/copycat/raftgroup/api.SessionID].
type SessionID = engine.SessionID

// SessionChange says what happened to a session.
// It is an alias of [github.com/copycat-replication/copycat/raftgroup/api.SessionChange], with the method
// [github.com/copycat-replication/copycat/raftgroup/api.SessionChange.String].
type SessionChange = engine.SessionChange

// A session opens once and ends once, as closed or as expired.
const (
	// SessionOpened precedes the session's first change.
	SessionOpened = engine.SessionOpened
	// SessionClosed means that the session's node ended it, usually by Unsubscribe.
	SessionClosed = engine.SessionClosed
	// SessionExpired means that it timed out, its node restarted, or the structure was rebuilt.
	SessionExpired = engine.SessionExpired
)

// SessionObserver is a StateMachine that tracks sessions, for example to release a dead owner's lock.
type SessionObserver interface {
	// OnSession reports a change of the session c.Session, in log order. It is called like Apply and must
	// be as deterministic. Events that a snapshot covers are not repeated after Restore.
	OnSession(c Commit, change SessionChange)
}

// TimerHandler is a StateMachine that acts at a log time, for example to expire a key. Both methods are
// called like Apply and must be as deterministic.
type TimerHandler interface {
	// NextDeadline returns the earliest deadline in the state, or the zero time. It is called for every
	// log entry, so it must be quick. Deadlines are part of the state: Capture and Restore must keep them.
	NextDeadline() time.Time
	// OnTimer handles every deadline at or before c.Time. It is called at the first log entry whose time
	// reaches NextDeadline, before that entry's other calls. An idle structure gets an entry for the purpose.
	OnTimer(c Commit)
}

// Durable is a StateMachine that keeps its state in storage of its own, and resumes from there without
// Restore and without an initial Capture. Each call of ApplyCommit, OnTimer, OnSession and OnEpoch must store
// Commit.Position atomically with its effect, or panic. Each effect then happens once, across crashes. Implement
// [BatchApplier] too, or each log entry costs a transaction. After a failure, [KeepOpen] subscribes again.
// A failure that lasts raises ConditionDatabaseFailed.
//
// Restore is still needed, for a copy that is new or older than its node's newest snapshot. It should fill a new
// database without a position, and swap that in. Otherwise it must erase the stored position before it changes any
// data, and lock readers out. Subscription.Read waits at every level until a database without a position has the
// structure's state, and from the start of a Restore until one has succeeded.
//
// A Durable must also implement [DataOwner], or Subscribe returns ErrStateMachine.
//
// After it has resumed, a snapshot of up to 4 KiB is refused until a later one differs, because it could be the
// constant of a program that ignores the changes. Implement [StateSizer] to have it accepted at once.
type Durable interface {
	CommitApplier

	// AppliedPosition returns the stored position, or the zero Position. Subscribe calls it, and returns
	// its error as ErrStateMachine. A foreign position leaves the state untouched: Subscribe returns
	// ErrForeignPosition, or the subscription ends with it once the replica can tell.
	AppliedPosition() (Position, error)

	// SavePosition stores a position without a change of the data. It is called like Apply: after a snapshot
	// or a base with data was restored, and at each position where the structure takes a snapshot.
	// An error ends the subscription.
	SavePosition(p Position) error
}

// DataOwner is a StateMachine that can tell a copy of the structure from data of its own, which Restore would erase.
// Every [Durable] must implement it. Any other StateMachine that starts with stored data should too.
type DataOwner interface {
	// HasOwnData reports whether the storage has data that CopyCat did not put there. Subscribe calls it, unless
	// AppliedPosition has returned a position. If it is true, Subscribe returns ErrExistingData and changes nothing:
	// import the data with [CreateFromSnapshot]. Subscribe returns its error as ErrStateMachine.
	//
	// What an interrupted Restore has left is not the storage's own data. So store a mark with the first write of
	// Restore and after an import, and report data without that mark.
	HasOwnData() (bool, error)
}

// Digester is a StateMachine whose copies are compared with each other, and with the log. The copies commit their digests
// before each snapshot, a minute after a change, and when a copy that has written stops.
//
// A copy that replays the log must reach the newest of those digests. Otherwise its subscription ends with ErrDiverged,
// unless it is a Durable or has WithAcceptReplay. A copy without a digest voids the earlier ones.
type Digester interface {
	// StateDigest returns bytes that are equal exactly when two states are, such as a hash. Nil skips the comparison.
	// It is called like Apply, and changes wait for it. The longer it takes, the rarer are the calls between snapshots.
	StateDigest() []byte
}

// WithAcceptReplay lets a state machine go on if its replay of the log reaches another state than the one that was
// acknowledged. The copy logs a warning, and commits its own digest. Running copies with the earlier state still differ
// from it. Remove the option in the next deploy, because it accepts every such difference.
func WithAcceptReplay() SubscribeOption {
	return func(r *subscribeRequest) error {
		r.config.AcceptReplay = true
		return nil
	}
}

// Epoch is the part of a structure's history that follows a restore, a recovery or a re-creation. Its field
// Floor is greater than all numbers of earlier histories. See
// [github.com/copycat-replication/copycat/raftgroup/api.Epoch].
type Epoch = engine.Epoch

// EpochObserver is a StateMachine whose own counters live on in other systems, such as fencing tokens or
// revisions. After a restore, a recovery or a re-creation, Commit.First repeats numbers of the lost history.
// Commit.Serial does not, and neither does a counter that continues from Commit.Epoch.Floor.
//
// The first subscriber whose state machine receives a Commit begins the epoch, before it proposes anything. That
// raises the structure to feature level 2.
type EpochObserver interface {
	// OnEpoch reports that c.Epoch begins. It is called like Apply and must be as deterministic.
	OnEpoch(c Commit)
}
