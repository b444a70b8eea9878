package copycat

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/structure/keeper"
	"github.com/copycat-replication/copycat/raftgroup"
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

// Subscription is a StateMachine's connection with its structure. All methods are
// safe for concurrent use.
type Subscription struct {
	nodeHandle
	id     ID
	sub    engineSubscription
	frozen *health.FrozenReads // nil if the state machine refuses reads by itself once it has stopped
	typed  completenessChecker // nil except for a TypedMachine
}

type completenessChecker interface{ CheckComplete() error }

// afterWait fails a read whose wait has ended on an incomplete copy of a TypedMachine.
func (s *Subscription) afterWait(waitErr error) error {
	if waitErr != nil || s.typed == nil {
		return waitErr
	}
	if err := s.typed.CheckComplete(); err != nil {
		return fmt.Errorf("structure %s: %w", s.id, err)
	}
	return nil
}

// engineSubscription is a *raftgroup.Subscription. With a field of that type, every package that names CopyCat
// would compile the engine's generic types again.
type engineSubscription interface {
	Send(context.Context, []byte) error
	ProposeAndWait(context.Context, []byte) (result any, err error)
	DiskFull() error

	Session(context.Context) (*raftgroup.Session, error)
	ProposeInSession(context.Context, SessionID, []byte) (result any, err error)
	CloseSession(context.Context, SessionID) error

	ReadBarrier(context.Context) error
	ReadFresh(ctx context.Context, bound time.Duration) error
	ReadAtLeast(context.Context, Position) error
	ReadTime(context.Context) (time.Time, error)
	Position() Position
	QuorumContext(context.Context) (context.Context, context.CancelFunc)

	AwaitLevel(context.Context) error
	RequireFeatureLevel(context.Context, uint32) error
	AvailableFeatureLevel() uint32

	Errors() <-chan error
	EndSignal() *ending.Signal
	Done() <-chan struct{}
	Err() error
	Unsubscribe(context.Context) error
}

// engineOf returns the engine's side of a subscription, or nil for a mock's. As a method, it would expose that type.
func engineOf(s *Subscription) *raftgroup.Subscription {
	sub, _ := s.sub.(*raftgroup.Subscription)
	return sub
}

// nodeHandle is embedded without exporting a field.
type nodeHandle = node.Handle

// Subscribe implements CopyCat. A keyring in the request precedes that of Encrypted.
func (a api) Subscribe(id *ID, machine StateMachine) (*Subscription, error) {
	if machine == nil {
		return nil, fmt.Errorf("structure %s: %w", id, ErrNoProvider)
	}
	req, ok := machine.(*subscribeRequest)
	if !ok {
		req = newSubscribeRequest(context.Background(), machine)
	}
	req.receiver, req.config.Keyring = a, cmp.Or(req.config.Keyring, node.KeyringOf(a))
	creation, err := collect(req.allocation)
	if err != nil {
		return nil, err
	}
	sub, err := a.subscribe(req.ctx, id, req.config, creation)
	if err != nil {
		return nil, err
	}
	s := &Subscription{nodeHandle: node.NewHandle(a.node, req.config.Keyring), id: *id, sub: sub}
	if _, readyMade := req.config.Machine.(keeper.ReadyMade); !readyMade {
		s.frozen = &a.node.Health().Frozen
	}
	return s, nil
}

// Propose proposes a change and waits until it is committed, and applied by the state
// machine here. It returns what Apply has returned for it, or nil. Propose copies the change.
// It must not be called from within a method of the state machine.
//
// An error is a *ProposalError. With ErrNeverCommitted, ErrProposalExpired, ErrNilProposal or
// ErrProposalTooLarge the change is not committed and will not be. With ErrOutcomeUnknown it
// may have been, or may yet be: most often since ctx has ended, whose error is wrapped too. So is
// ErrClosed where this node or the subscription has ended, ErrDeleted or ErrStateMachine.
// ErrNoResult stands alone: the change is committed, but Apply was not called
// for it here, or has not returned: this node got the change as a part of a snapshot, or the
// subscription has ended.
//
// Once ctx has ended, the change is not sent again, although a copy in the network may still commit. The next
// linearizable read on this subscription waits for that outcome: a change that it does not show never commits.
//
// To propose a change again is of use after ErrProposalExpired, and after an ErrNeverCommitted
// that wraps nothing else, or only the error of ctx: then with a new one. Other refusals come again,
// and at once: pause before the next attempt after ErrReplicaStopped, unless that wraps
// ErrStorageFailed, which takes a restart; make none after the rest.
func (s *Subscription) Propose(ctx context.Context, change []byte) (result any, err error) {
	return s.sub.ProposeAndWait(ctx, bytes.Clone(change))
}

// Send proposes a change and does not wait for its outcome: it is applied here and
// everywhere, or the error channel has a *ProposalError. It blocks while more than
// Config.WindowBytes are pending. Changes that one goroutine sends are committed in
// that order, also across the end of a session, unless that has a TTL. Send copies the change. An error
// is a *ProposalError with ErrNeverCommitted, ErrNilProposal or ErrProposalTooLarge, and means that it was not proposed;
// with the same ctx it would only come again.
func (s *Subscription) Send(ctx context.Context, change []byte) error {
	return s.sub.Send(ctx, bytes.Clone(change))
}

// ReadBarrier waits until the state machine here has applied all that was committed
// anywhere before the call: what is read from it after that is not out of date
// (linearizable). Without it, reads see a state that was everybody's at some time, and
// may be behind. What Send has taken and is not committed yet is not waited for: a
// Propose after it is, since changes keep their order. A Propose that has returned ErrOutcomeUnknown
// is settled first, which may take a commit. Otherwise it takes a round trip to the
// structure's leader, and from there one to a majority, unless this node has one of its
// three voters. It writes nothing, but may wait for changes that are on their way to the
// disks of a majority. Without a quorum it waits until ctx ends. Many at a time cost as
// much as one. Not from within the state machine. Errors, each wrapped: ctx's, ErrClosed, and what
// has ended the subscription (ErrDeleted, ErrRebuilt, ErrStateMachine).
//
// Under [WithReadDelay] it needs no round trip while reads continue. A change then counts as committed
// once any subscriber has received it.
func (s *Subscription) ReadBarrier(ctx context.Context) error {
	return s.afterWait(s.sub.ReadBarrier(ctx))
}

// Errors hands out *ProposalError for what was sent by Send and is not committed, or
// may not have been, and warnings; it is closed after the subscription has ended. When it is not read,
// the oldest warnings are dropped; errors about proposals are kept, and fill the window
// of Send and Propose. So do not propose from the goroutine that reads it: that may wait for itself.
func (s *Subscription) Errors() <-chan error { return s.sub.Errors() }

// Done is closed when the state machine receives no more changes, so that direct reads of it become stale.
// Unlike Errors, it serves any number of goroutines.
func (s *Subscription) Done() <-chan struct{} { return s.sub.Done() }

// Err returns nil until Done is closed, and then the cause: ErrStateMachine with the panic and its stack,
// ErrClosed after Unsubscribe or Shutdown, or another error that has ended the subscription, such as ErrDeleted.
func (s *Subscription) Err() error { return s.sub.Err() }

// Unsubscribe ends the subscription: nothing can be proposed any more, and what was is
// settled and applied, which it waits for; and for a snapshot, if one is due, or was just made
// on this node. When ctx ends first it returns its error, and the
// subscription ends all the same when that is done. Shutdown and Leave end all subscriptions,
// and a panic its own, without waiting until all that is committed is applied.
// Not from within the state machine, or the function that Capture returns: it would wait for itself.
//
// If the subscription has a TTL or its state machine sees sessions, Unsubscribe also waits until the end
// of the session has committed. Without a quorum it stops waiting for that after five seconds and returns nil.
func (s *Subscription) Unsubscribe(ctx context.Context) error { return s.sub.Unsubscribe(ctx) }

// RequireFeatureLevel raises the structure to a feature level, permanently, unless it has it already.
// From then on only nodes that support the level can hold a replica or subscribe. If a member of the
// structure is too old, the error is an *UpgradeError and the subscription continues. Without a quorum
// it waits until ctx ends.
func (s *Subscription) RequireFeatureLevel(ctx context.Context, level uint32) error {
	return s.sub.RequireFeatureLevel(ctx, level)
}

// AvailableFeatureLevel returns the structure's feature level, or the highest one that all live nodes of
// the cluster support if that is greater. Raising the structure to it locks out no running node.
func (s *Subscription) AvailableFeatureLevel() uint32 { return s.sub.AvailableFeatureLevel() }

// Logger returns the node's logger, for a package that wraps a subscription and has something to report.
func (s *Subscription) Logger() *slog.Logger { return node.Logger(s) }

// UseDiskReserve returns a context for proposing a change that shrinks the state, such as a deletion, or one that
// such a change depends on. Propose waits while the disk of this node, or of a majority of the voters, is full.
// Under this context it commits from the disks' reserve instead. Implement StateSizer too, so that the space is
// then freed. The ready-made structures do both by themselves.
func UseDiskReserve(ctx context.Context) context.Context { return raftgroup.UseDiskReserve(ctx) }

// DiskFull returns ErrDiskFull, wrapped, while this node's disk is full, and otherwise nil. The local copy
// may fall behind meanwhile. It is cheap enough to call for every request.
func (s *Subscription) DiskFull() error { return s.sub.DiskFull() }

// StateSizer is a StateMachine that can tell its size. CopyCat then takes a snapshot as soon as the state is much
// smaller than the stored snapshot and log. Otherwise it learns that a state has shrunk only after more writes.
// It also declares that every snapshot is the whole state, even an empty one: see [AllowEmpty].
type StateSizer interface {
	// StateSize estimates how many bytes Capture would write, erring on the high side. It is called like Apply,
	// and often: keep a running total. A negative result means unknown.
	StateSize() int64
}
