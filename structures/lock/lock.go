// Package lock is a fair distributed lock with fencing tokens. A hold ends with its handle's session, so the
// lock passes on when its holder dies. A [Lock] is one lock, and a [Set] has one for every key.
// See docs/structures/lock.md.
package lock

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/claims"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// ErrLocked means that TryLock found the lock held.
var ErrLocked = claims.ErrLocked

// handle is what a Lock and a Set share. A Lock has only the empty key.
type handle struct {
	list  *claims.List
	label []byte
}

func open(ctx context.Context, cc copycat.CopyCat, kind base.Kind, name string, opts []Option) (*handle, error) {
	o, _ := base.ApplyOptions(options{Config: claims.Defaults(kind, name)}, opts) // a nil option is skipped
	if err := base.CheckSize("label", len(o.label), MaxLabelBytes); err != nil {
		return nil, fmt.Errorf("%s: open: %w", kind, err)
	}
	list, err := claims.Open(ctx, cc, o.Config)
	if err != nil {
		return nil, err
	}
	h := &handle{list, []byte(o.label)}
	list.Offer(h.answer, nil)
	return h, nil
}

func (h *handle) acquire(ctx context.Context, op string, r claims.Request) (*Hold, error) {
	r.Value = h.label
	own, err := h.list.Acquire(ctx, r)
	if err != nil {
		return nil, h.wrap(op, r.Key, err)
	}
	return &Hold{h, r.Key, own}, nil
}

func (h *handle) status(ctx context.Context, key string, level []copycat.ReadLevel) (Status, error) {
	q, err := h.list.Queue(ctx, level, key)
	s := Status{Token: q.Head.Token, Waiters: q.Waiting, Label: string(q.Head.Value)}
	if q.Head.Shared {
		s.Readers = q.Granted
	}
	return s, h.wrap("status", key, err)
}

func (h *handle) wrap(op, key string, err error) error {
	if err != nil && key != "" {
		op = fmt.Sprintf("%s %q", op, key)
	}
	return h.list.Wrap(op, err)
}

// Lock is a handle on a lock. It is safe for concurrent use, and its callers exclude each other too:
// the lock is not reentrant.
type Lock struct{ handle *handle }

// Open opens the named lock, and creates it if necessary. Each name is a permanent Raft group, so use
// [OpenSet] for many or short-lived names.
func Open(ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Lock, error) {
	h, err := open(ctx, cc, base.Lock, name, opts)
	if err != nil {
		return nil, err
	}
	return &Lock{h}, nil
}

// Lock waits for the lock. Waiters get it in the order in which their requests were committed. A waiter
// that loses its session queues again. ctx bounds the wait, not the hold. After an error the caller holds
// nothing: its request is withdrawn in the background, even if it was granted meanwhile.
func (l *Lock) Lock(ctx context.Context) (*Hold, error) {
	return l.handle.acquire(ctx, "lock", claims.Request{})
}

// TryLock is Lock, but returns ErrLocked instead of queueing. It still needs a quorum.
func (l *Lock) TryLock(ctx context.Context) (*Hold, error) {
	return l.handle.acquire(ctx, "try lock", claims.Request{Try: true})
}

// Status describes a lock at one moment. Of several shared holds, Token and Label describe the oldest.
type Status struct {
	Token   uint64 // of the present hold; zero if the lock is free
	Waiters int
	Label   string // of the holder's handle: see WithLabel
	Readers int    // the number of shared holds
}

// Status reads the lock's state, linearizably by default.
func (l *Lock) Status(ctx context.Context, level ...copycat.ReadLevel) (Status, error) {
	return l.handle.status(ctx, "", level)
}

// Close ends this handle's hold, and fails its waiters with structures.ErrClosed.
func (l *Lock) Close(ctx context.Context) error { return l.handle.list.Close(ctx) }

// Hold is one ownership of the lock. It is safe for concurrent use.
type Hold struct {
	handle *handle
	key    string
	own    claims.Owned
}

// Token returns the fencing token, which is greater than that of every earlier hold of its key. A paused
// process cannot notice Done in time, so a protected resource should reject tokens below the highest it has seen.
func (h *Hold) Token() uint64 { return h.own.Token }

// Done closes when the hold ends. In a running process that is before the next hold begins.
func (h *Hold) Done() <-chan struct{} { return h.own.Done() }

// Context returns a context that ends with the hold. context.Cause says why.
func (h *Hold) Context() context.Context { return h.own.Context() }

// Err returns nil during the hold, and then why it ended: structures.ErrReleased,
// structures.ErrSessionLost, or the error that stopped the handle.
func (h *Hold) Err() error { return h.handle.wrap("hold", h.key, h.own.Err()) }

// Unlock releases the lock. If ctx ends first, the release continues in the background. If the hold had
// already ended, Unlock returns why and affects no other holder.
func (h *Hold) Unlock(ctx context.Context) error {
	return h.handle.wrap("unlock", h.key, h.own.End(ctx, lease.Completed))
}
