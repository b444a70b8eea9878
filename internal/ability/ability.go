// Package ability names the optional methods that the engine and the catalog look for beyond their released interfaces,
// which cannot grow. Each of our own types that has one asserts so, or else a rename would silently disable a feature.
package ability

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Directory has all optional methods of a api.Directory and a catalog.Directory. Hosted is api.Hosted.
type Directory[Hosted any] interface {
	Prober
	Contacts
	DelayedLinks
	DegradedLinks
	DownVoters
	VotingDataCenters
	Successors
	ChangePublisher[Hosted]
	Rebuilds
	Timelines
}

// Prober reports whether a node has stopped answering, because the list of live nodes lags.
type Prober interface{ Silent(id.Node) bool }

// Contacts reports whether this node has lately heard from another. A Prober takes much longer to notice a cut.
type Contacts interface{ Hears(id.Node) bool }

// DelayedLinks reports whether the link to a node loses packets or delays messages.
type DelayedLinks interface{ Delays(id.Node) bool }

// DegradedLinks lists the nodes whose link with this one is degraded.
type DegradedLinks interface{ Degraded() []id.Node }

// DownVoters lists the voting nodes that are down and expected to return, in the data centers that in selects.
type DownVoters interface {
	DownVoters(in func(dataCenter string) bool) []id.Node
}

// VotingDataCenters names the cluster's data centers that have voting nodes, whether those run or are down.
// The names are spelled as in the directory's nodes.
type VotingDataCenters interface{ VotingDataCenters() []string }

// Successors reports whether a node is down, a live node that can take its votes runs in its place, and a group with
// these voters may replace it at once.
type Successors interface {
	SkipsReplaceAfter(node id.Node, voters []id.Node) bool
}

// ChangePublisher advertises replicas without being given the whole list.
type ChangePublisher[Hosted any] interface {
	PublishChanges(hosted []Hosted, gone []id.Group)
}

// Incarnations tells which incarnation of a structure each holder advertises. It is only a hint.
type Incarnations interface {
	Incarnations(id.Structure) map[id.Node]id.Incarnation
}

// Rebuilds also lists the structures that a holder advertises with a recovery number, each with its newest incarnation.
type Rebuilds interface {
	Incarnations
	Rebuilt() map[id.Structure]id.Incarnation
}

// Timelines returns this node's timeline, which is zero if the cluster was never promoted. settled is false
// while the node has yet to follow a later one, or takes part in a promotion.
type Timelines interface {
	Timeline() (number uint32, settled bool)
}

// Connector is a api.Network that can connect before there is a message. KeepConnected must not block. Its
// effect lasts for a minute.
type Connector interface{ KeepConnected(id.Node) }

// OldNodes is a catalog.Deferral that knows which nodes run the first release, which creates no deferred voter.
type OldNodes interface{ CannotDefer(id.Node) bool }

// JoinExpecter is a catalog.Engine that connects a joiner and its leader in advance.
type JoinExpecter interface{ ExpectJoin(id.Node) }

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
}

// Dropper is a state machine that continues after data that it does not know. Dropped describes such data
// since its last Restore began, without any values. It returns nil if there was none.
type Dropper interface{ Dropped() error }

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
