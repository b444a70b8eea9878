// Package lock is a fair distributed lock with fencing tokens. A hold ends with its handle's session, so the
// lock passes on when its holder dies. See docs/structures/lock.md.
package lock

import (
	"context"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/claims"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// ErrLocked means that TryLock found the lock held.
var ErrLocked = claims.ErrLocked

// Lock is a handle on a lock. It is safe for concurrent use, and its callers exclude each other too:
// the lock is not reentrant.
type Lock struct{ list *claims.List }

// Open opens the named lock, and creates it if necessary.
func Open(ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Lock, error) {
	o := newOptions(opts)
	list, err := claims.Open(ctx, cc, base.Lock, name, o.ttl, o.placement)
	if err != nil {
		return nil, err
	}
	return &Lock{list}, nil
}

// Lock waits for the lock. Waiters get it in the order in which their requests were committed. A waiter
// that loses its session queues again. ctx bounds the wait, not the hold. After an error the caller holds
// nothing: its request is withdrawn in the background, even if it was granted meanwhile.
func (l *Lock) Lock(ctx context.Context) (*Hold, error) {
	own, err := l.list.Lead(ctx, nil)
	if err != nil {
		return nil, l.list.Wrap("lock", err)
	}
	return &Hold{l.list, own}, nil
}

// TryLock is Lock, but returns ErrLocked instead of queueing. It still needs a quorum.
func (l *Lock) TryLock(ctx context.Context) (*Hold, error) {
	own, err := l.list.TryLead(ctx)
	if err != nil {
		return nil, l.list.Wrap("try lock", err)
	}
	return &Hold{l.list, own}, nil
}

// Status describes a lock at one moment.
type Status struct {
	Token   uint64 // of the present hold; zero if the lock is free
	Waiters int
}

// Status reads the lock's state, linearizably by default.
func (l *Lock) Status(ctx context.Context, level ...copycat.ReadLevel) (Status, error) {
	head, length, err := l.list.First(ctx, level, 1)
	if err != nil || length == 0 {
		return Status{}, l.list.Wrap("status", err)
	}
	return Status{Token: head[0].Token, Waiters: length - 1}, nil
}

// Close ends this handle's hold, and fails its waiters with structures.ErrClosed.
func (l *Lock) Close(ctx context.Context) error { return l.list.Close(ctx) }

// Hold is one ownership of the lock. It is safe for concurrent use.
type Hold struct {
	list *claims.List
	own  claims.Owned
}

// Token returns the fencing token, which is greater than that of every earlier hold. A paused process
// cannot notice Done in time, so a protected resource should reject tokens below the highest it has seen.
func (h *Hold) Token() uint64 { return h.own.Token }

// Done closes when the hold ends. In a running process that is before the next hold begins.
func (h *Hold) Done() <-chan struct{} { return h.own.Done() }

// Err returns nil during the hold, and then why it ended: structures.ErrReleased,
// structures.ErrSessionLost, or the error that stopped the handle.
func (h *Hold) Err() error { return h.list.Wrap("hold", h.own.Err()) }

// Unlock releases the lock. If ctx ends first, the release continues in the background. If the hold had
// already ended, Unlock returns why and affects no other holder.
func (h *Hold) Unlock(ctx context.Context) error {
	return h.list.Wrap("unlock", h.own.End(ctx, lease.Completed))
}
