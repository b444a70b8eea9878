package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
)

// Reason says why a lease is released.
type Reason int

// The reasons.
const (
	Failed    Reason = iota // the owner gave up, or lost its session
	Completed               // the owner finished
	Unused                  // the application never received the lease, or gave it back
)

// retryPause separates the attempts to release a lease on a replica that refuses proposals.
const retryPause = 50 * time.Millisecond

// Lease is one grant. It is safe for concurrent use.
type Lease struct {
	keeper  *Keeper
	id      ID
	session *copycat.Session
	ctx     context.Context
	cancel  context.CancelCauseFunc

	ending sync.Once
	reason Reason // set by ending
	kept   func() // likewise; ends the promise to release the lease, and is nil without one

	releasing releaseContext
	settled   chan struct{}
	result    error // of the release; set before settled closes
}

// ID returns the lease's identity in the state machine.
func (l *Lease) ID() ID { return l.id }

// Done closes when the lease ends, before its release is proposed.
func (l *Lease) Done() <-chan struct{} {
	l.refresh()
	return l.ctx.Done()
}

// Err returns why the lease has ended, or nil.
func (l *Lease) Err() error {
	l.refresh()
	return context.Cause(l.ctx)
}

// End releases the lease and waits for the commit. If ctx ends first, the release continues in the
// background. If the lease had already ended, End returns why. ctx may be the lease's own context.
func (l *Lease) End(ctx context.Context, reason Reason) error {
	if !l.giveUp(reason) {
		return l.Err()
	}
	return outlast(ctx, structures.ErrReleased, l.wait)
}

// AwaitProposed waits until ctx ends, or the lease has ended and its release has a place among the handle's
// proposals. A later proposal cannot overtake it then, unless the window is full or the release is repeated.
func (l *Lease) AwaitProposed(ctx context.Context) {
	select {
	case <-l.releasing.proposed:
	case <-ctx.Done():
	}
}

// Abort releases an unused lease in the background.
func (l *Lease) Abort() { l.giveUp(Unused) }

// giveUp promises the release, unless the lease has ended.
func (l *Lease) giveUp(reason Reason) bool {
	kept := l.keeper.handle.Promise() // before the check: either Close waits for the release, or the lease has ended
	if l.Err() == nil && l.end(reason, structures.ErrReleased, kept) {
		return true
	}
	kept()
	return false
}

func (l *Lease) end(reason Reason, cause error, kept func()) (first bool) {
	l.ending.Do(func() {
		l.reason, l.kept, first = reason, kept, true
		l.cancel(cause)
	})
	return first
}

// refresh notices a loss without waiting for the keeper's goroutine to be scheduled.
func (l *Lease) refresh() {
	if err := l.keeper.loss(l.session); err != nil {
		l.end(Failed, err, nil)
	}
}

func (l *Lease) wait(ctx context.Context) error {
	ctx, stop := l.keeper.handle.Subscription().QuorumContext(ctx)
	defer stop()
	select {
	case <-l.settled:
	case <-l.keeper.closed.Done(): // Close has given up, unless the release is settled
	case <-ctx.Done():
	}
	select {
	case <-l.settled:
		return l.result
	default:
		return fmt.Errorf("%w: %w", structures.ErrOutcomeUnknown, cmp.Or(ctx.Err(), structures.ErrClosed))
	}
}

// finish releases a lease that has ended. It does so after a lost session too, because the
// owner gives a session up earlier than the leader does.
func (l *Lease) finish() {
	defer l.keeper.free()
	if l.end(Failed, context.Cause(l.ctx), nil); l.kept != nil {
		defer l.kept()
	}
	l.result = l.release()
	l.releasing.markProposed()
	close(l.settled)
}

// obstacle returns why the release is not proposed any more, or nil. Close stops only one that was not promised.
func (l *Lease) obstacle() error {
	if l.kept != nil {
		return l.keeper.handle.Err()
	}
	return l.keeper.err()
}

func (l *Lease) release() error {
	k, uncertain := l.keeper, false
	for l.obstacle() == nil {
		err := k.release(&l.releasing, l.id, l.reason) // Close settles it
		switch gone := errors.Is(err, structures.ErrSessionLost); {
		case err == nil, gone && !uncertain:
			return err
		case gone && l.session.Err() == nil:
			return nil // only an earlier attempt can have removed it
		case gone:
			return fmt.Errorf("%w: the session ended during the release", structures.ErrOutcomeUnknown)
		}
		uncertain = uncertain || errors.Is(err, structures.ErrOutcomeUnknown)
		select {
		case <-time.After(retryPause):
		case <-k.handle.Done():
		}
	}
	if uncertain {
		return fmt.Errorf("%w: %w", structures.ErrOutcomeUnknown, l.obstacle())
	}
	return l.obstacle()
}

// Expire ends the lease as failed, with a cause that Err then returns, and releases it in the background.
func (l *Lease) Expire(cause error) { l.end(Failed, cause, nil) }
