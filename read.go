package copycat

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/quorum"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/structure/keeper"
)

// ReadLevel says how current a copy must be for a read. It is comparable. The zero value is Linearizable.
type ReadLevel struct {
	byPosition bool
	position   Position
	staleness  time.Duration
}

var (
	// Linearizable reads see everything that was committed before the call. They cost a ReadBarrier.
	Linearizable = ReadLevel{}
	// LocalRead reads see the copy as it is, however old, even after the subscription has ended: see KeepOpen and
	// ConditionFrozenReads. They wait or fail only on a Durable whose database may not be whole.
	LocalRead = AtLeast(Position{})
)

// BoundedStaleness reads see everything that was committed more than d before the call. The first one costs a
// ReadBarrier. While reads continue, CopyCat repeats the barrier in the background every d/2, so they need no
// round trip if a barrier takes less than that. Without a quorum they wait once d has passed. Only this
// node's clock is used, and it counts a suspend. A d of zero or less means Linearizable.
func BoundedStaleness(d time.Duration) ReadLevel { return ReadLevel{staleness: max(d, 0)} }

// Staleness returns the bound of a BoundedStaleness level, and zero for any other.
func (l ReadLevel) Staleness() time.Duration { return l.staleness }

// AtLeast reads see everything up to p, which may come from another node. They send no message, and wait
// only if this copy is behind. The zero Position means LocalRead.
func AtLeast(p Position) ReadLevel { return ReadLevel{byPosition: true, position: p} }

// Read waits until the state machine is as current as level requires. Read from the state machine
// afterwards. The errors are those of ReadBarrier, and ErrForeignPosition. Do not call it from within
// the state machine.
func (s *Subscription) Read(ctx context.Context, level ReadLevel) (err error) {
	if level.byPosition {
		err = s.sub.ReadAtLeast(ctx, level.position)
	} else {
		err = s.sub.ReadFresh(ctx, level.staleness)
	}
	if level != LocalRead {
		err = s.afterWait(err)
	}
	if err != nil || s.frozen == nil {
		return err
	}
	if e := s.sub.EndSignal().Load(); e != nil && keeper.IsReplacement(e.Cause) {
		s.frozen.Note(e, time.Now())
	}
	return nil
}

// ReadBarrier waits until this subscription's state machine has applied every change that was committed, on any node,
// before the call. A read of the state machine after the call is therefore linearizable. Without a barrier, a read sees
// a state that all subscribers pass through, but that state may be old. Do not call it from the state machine.
//
// It does not wait for changes from Send that are still pending. To wait for those, call Propose after them, because
// changes keep their order. If a Propose has returned ErrOutcomeUnknown, ReadBarrier first settles that outcome, which
// may take a commit.
//
// Otherwise a barrier costs a round trip to the structure's leader, and one from the leader to a majority. The second
// round trip is not needed if this node has one of the structure's three voters. Concurrent calls together cost as much
// as one. A barrier writes nothing, but it may wait for changes that are on their way to the disks of a majority.
// Under [WithReadDelay] it needs no round trip while reads continue. A change then counts as committed once any
// subscriber has received it.
//
// Without a quorum it waits until ctx ends. The error wraps the error of ctx, ErrClosed, or the cause that has ended the
// subscription, such as ErrDeleted, ErrRebuilt or ErrStateMachine.
func (s *Subscription) ReadBarrier(ctx context.Context) error {
	return s.afterWait(s.sub.ReadBarrier(ctx))
}

// ReadTime is ReadBarrier, and returns the log time at which the leader answered. All timers up to that
// time have fired. The time is zero for a structure that does not use log time. A local read under
// [WithReadDelay] returns a lower bound of the leader's present log time.
func (s *Subscription) ReadTime(ctx context.Context) (time.Time, error) {
	now, err := s.sub.ReadTime(ctx)
	return now, s.afterWait(err)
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

// Position covers every Propose that has returned here, and everything that has been read from the state
// machine. Pass it to AtLeast on another node for read-your-writes and monotonic reads. It is zero until
// delivery begins. It includes a call that is still running, so a Durable stores Commit.Position instead.
func (s *Subscription) Position() Position { return s.sub.Position() }

// AllowStale returns a context under which SubscribeWith, and Open of every ready-made structure, need no quorum. They
// return with the copy that this node has stored, however old. It holds only committed changes: after an orderly stop all
// that the node had applied, and after a crash perhaps fewer. Read it with LocalRead. Writes and other reads wait
// as usual, and the copy catches up by itself.
//
// If the node has no copy, or one that was never current here, is quarantined or has diverged, the call waits for a
// current one. SubscribeToDataStructureWith leaves both waits to [Channels.Read].
func AllowStale(ctx context.Context) context.Context { return quorum.AllowStale(ctx) }

// IsStaleAllowed reports whether ctx is derived from AllowStale, for code that wraps SubscribeWith.
func IsStaleAllowed(ctx context.Context) bool { return quorum.IsStaleAllowed(ctx) }

// awaitCopy waits for the stored copy, or for a current one if there is none.
func (s *Subscription) awaitCopy(ctx context.Context) (stored bool, err error) {
	if stored, err := node.AwaitStored(ctx, s, engineOf(s)); stored || err != nil {
		return stored, err
	}
	if err := s.sub.AwaitLevel(ctx); err != nil {
		return false, err
	}
	return false, s.ReadBarrier(ctx)
}

// RequireQuorum returns a context under which calls fail with ErrNoQuorum instead of waiting for a quorum.
// That holds for the methods of Subscription, Channels and Feed, and for the watches and blocking calls of all
// ready-made structures. A call fails once its node has known no leader for five election timeouts, or has
// no working replica. What the local copy can answer is still answered. The context itself does not end.
//
// A write that fails this way may have happened only if the error also matches ErrOutcomeUnknown. Later calls
// fail at once until the quorum is back, so pause before a retry, or turn to another node.
func RequireQuorum(ctx context.Context) context.Context { return quorum.Require(ctx) }

// IsQuorumRequired reports whether ctx is derived from RequireQuorum, for code that forwards calls.
func IsQuorumRequired(ctx context.Context) bool { return quorum.IsRequired(ctx) }

// QuorumContext lets a wait of your own honor RequireQuorum. If ctx is derived from that, the result also ends
// when this node has no quorum for the structure, and its Err is then ErrNoQuorum. Call stop when done.
func (s *Subscription) QuorumContext(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	return s.sub.QuorumContext(ctx)
}
