package copycat

import (
	"io"
	"time"

	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// StateMachine is a data structure that CopyCat drives: the other way to subscribe,
// beside channels. Apply, Capture and Restore are called from one goroutine at a
// time, so that they need no lock against each other; readers need one against Apply and Restore.
//
// All programs that subscribe to a structure must come to the same state by the same
// changes, whichever way they subscribe: what Apply does depends on nothing but state and
// changes, not on the clock, on chance or on the order of a Go map. The package copycattest has a test
// for it. For time and sessions, implement CommitApplier, TimerHandler or SessionObserver.
//
// A program that starts again hands over an empty state machine, and gets all of the
// structure: a snapshot, if there is one, and the changes since.
type StateMachine interface {
	// Apply takes the next committed changes, in their order: first is the number of
	// the first one, and the others follow without a gap. It is the same on every node, and never
	// used twice in one incarnation of a structure, which begins with 1 (also when it is created
	// anew after it was deleted). A program that keeps its state in a database of its own implements Durable.
	//
	// The bytes of the changes belong to the state machine, which may keep and change them;
	// the slice that holds them does not, and is used again. Small changes share allocations of up to 14 KiB,
	// which one that is kept keeps: copy what is to stay for long. The results, if there are any,
	// answer the changes one by one: each goes to the Propose that waits for it here. Nil
	// means none, and so does what is missing at the end.
	//
	// There is no way to refuse a change: it is committed. If you skip one that you do not know, return
	// an error from Capture until the next Restore, because another version of the program may have applied it.
	// A panic ends the subscription with ErrStateMachine, and nothing else;
	// a new subscription meets the same change again, so fix Apply first.
	// While Apply does not return, this subscription waits, and no other.
	Apply(first uint64, changes [][]byte) (results []any)

	// Capture takes hold of the state as it is now, quickly, since changes wait for it: copy
	// what is small, or take what an immutable structure or a database offers for it. The
	// function that it returns writes that state, while Apply goes on, and is called once,
	// from another goroutine. Its writer is slowed down on a busy node, keeps nothing of
	// what it is given, and fails when the snapshot is given up: let go of what Capture has
	// taken in any case. An error goes to the error channel, as ErrStateMachine, and another
	// subscriber is asked.
	//
	// It is also called when a subscription begins, before anything else: see SnapshotProvider.
	// What is written then, at once, may have 32 MiB; a larger state that the structure lacks ends the
	// subscription with ErrExistingData. A later snapshot that is empty, or the same as that one,
	// is refused until the state machine has written another. StateSizer lifts that rule.
	Capture() (write func(io.Writer) error, err error)

	// Restore replaces the whole state by what a Capture has written, on this node or on
	// another one; no bytes at all are the state of a structure that began with nothing.
	// An error goes to the error channel, as ErrStateMachine, and Restore is called
	// again after a second, unless the subscription is to end: nothing is applied to a
	// state that is not whole. Only after such an error may a snapshot be older than what
	// was applied before; the changes since then are applied again, under the same numbers.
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
// Before the first Restore of a database without a position, CopyCat calls Capture. If that writes over 64 KiB more
// than Restore would read, the subscription ends with ErrExistingData, and the database is unchanged. Import it with
// [CreateFromSnapshot]. To protect data of any size, return ErrExistingData from AppliedPosition, as the example does.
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

// Digester is a StateMachine whose copies are compared with each other before each snapshot.
type Digester interface {
	// StateDigest returns bytes that are equal exactly when two states are, such as a hash. Nil skips the
	// comparison. It is called like Apply, once for each snapshot, and changes wait for it.
	StateDigest() []byte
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
