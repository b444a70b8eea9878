// Package ability names the optional methods of the project's own state machines and views, which the documented
// interfaces do not have. Each type that has one asserts so, or else a rename would silently disable a feature.
package ability

import (
	"context"
	"time"
)

// ReadyMade has the optional methods of a ready-made structure's state machine.
type ReadyMade interface {
	Kinded
	KindChecker
	Borrower
	SessionHider
	SessionUser
	PartialReader
	LateReader
}

// Kinded is a state machine that tells the kind of its structure.
type Kinded interface{ ReadyMadeKind() string }

// KindChecker is a state machine whose snapshots hold its whole state, and which refuses to load those of another kind.
type KindChecker interface{ ChecksSnapshotKind() }

// Borrower is a state machine that neither keeps nor modifies the bytes of a change.
type Borrower interface{ BorrowsChanges() }

// SessionHider is a state machine whose reads do not show whether a session has opened.
type SessionHider interface{ HidesOpenSessions() }

// SessionUser is a state machine whose lease may pause. ReliesOnSession must not block, and must be true
// from before a call of Session for as long as its result is relied on.
type SessionUser interface{ ReliesOnSession() bool }

// PartialReader is a state machine that knows from a barrier's context what its caller will read.
// IgnoresTimers reports whether the timers that are due at a log time cannot change that.
type PartialReader interface {
	IgnoresTimers(ctx context.Context, now time.Time) bool
}

// LateReader is a state machine whose owner reads the error channel only once it is told to, which saves a
// goroutine for each structure. ErrorsPending must not block.
type LateReader interface{ ErrorsPending() }

// Proxy is a state machine without state, whose session belongs to another process.
type Proxy interface{ ActsForAnotherProcess() }

// ChannelHandle is the state machine behind a copycat.Channels. It returns no results, and does not know of sessions.
type ChannelHandle interface {
	// ApplyBatch takes the place of Apply, for the changes of several log entries. ends has the number of changes up to the
	// end of each entry. Whenever the reader has confirmed as many changes as one more entry has, but not all, ApplyBatch
	// calls progress with the number of changes at the start of the batch that are certainly confirmed.
	ApplyBatch(changes [][]byte, ends []int, progress func(confirmed int))
	// Backlog counts the receives and the confirmations that the reader has yet to make. It must not block.
	Backlog() int
}

// Dropper is a state machine that continues after data that it does not know. Dropped describes such data
// since its last Restore began, without any values. It returns nil if there was none.
type Dropper interface{ Dropped() error }

// Discarder is a Dropper that may drop data on purpose, which Dropped does not report. HasDiscarded reports whether it has.
type Discarder interface{ HasDiscarded() bool }

// TypedHeader begins the snapshots of a TypedMachine, which is the only Dropper. It tells them from those of other
// subscribers, and a state that encodes to no bytes from no state at all.
const TypedHeader = "typed/1\n"

// SizedReader is the reader that the engine passes to Restore. Size returns the length of the whole snapshot.
type SizedReader interface{ Size() int64 }

// SnapshotReader is that reader unless it holds a base. Commits returns the number of changes that the snapshot replaces.
type SnapshotReader interface{ Commits() uint64 }

// View is a copycat.CopyCat, here Node, that adds a keyring or rules for subscribing to a node.
type View[Node any] interface {
	Unwrap() Node // without the keyring
	Plain() Node  // without both
}
