// Package lease is the owner's side of replicated state that is bound to a session, such as a lock hold
// or a queue delivery. It ensures that no such state is left without an owner: after a cancelled request,
// an unknown outcome or a lost session, it proposes the release until that commits or the handle stops.
// Requests and releases are promised work, which an orderly exit commits before it ends the session.
package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// ID identifies a lease. Serials start at 1.
type ID struct{ Session, Serial uint64 }

// Less orders IDs by session, then by serial.
func (a ID) Less(b ID) bool {
	return a.Session < b.Session || a.Session == b.Session && a.Serial < b.Serial
}

// Grantable reports whether a state machine may grant the lease in c. A request that commits in a later
// session is refused, since the end of its own session has passed and would never release it.
func (a ID) Grantable(c copycat.Commit) bool { return a.Serial != 0 && a.Session == uint64(c.Session) }

// CheckTTL validates the argument of a WithTTL option.
func CheckTTL(ttl time.Duration) error {
	if ttl < time.Second {
		return fmt.Errorf("%w: TTL %s is less than 1s", structures.ErrInvalid, ttl)
	}
	return nil
}

// Handle is the part of a base.Handle that a Keeper uses.
type Handle interface {
	Subscription() base.Subscription
	Session(context.Context) (*copycat.Session, error)
	ReleaseSession()
	Done() <-chan struct{}
	Err() error
	Promise() (end func())
	Close(context.Context) error
}

// Release proposes the end of a lease. It returns structures.ErrSessionLost if the lease does not exist.
type Release func(context.Context, ID, Reason) error

// Keeper owns the leases of one handle. It has one goroutine for the session, and one for each release.
type Keeper struct {
	handle     Handle
	release    Release
	ctx        context.Context // ends with Close
	cancel     context.CancelCauseFunc
	closed     context.Context // ends when Close returns
	markClosed context.CancelFunc
	serial     atomic.Uint64
	slots      *semaphore.Weighted // one for each request or lease

	mu      sync.Mutex
	session *copycat.Session // of the latest lease
	owned   context.Context  // ends with that session or the handle
}

// NewKeeper takes over closing h.
func NewKeeper(h Handle, release Release) *Keeper {
	k := &Keeper{handle: h, release: release, slots: semaphore.NewWeighted(structures.MaxLeases)}
	k.ctx, k.cancel = context.WithCancelCause(context.Background())
	k.closed, k.markClosed = context.WithCancel(context.Background())
	return k
}

// Acquire calls request, which proposes the grant of a lease. After a lost session or an unknown outcome
// it starts over with a new ID. After an error the caller owns nothing.
func (k *Keeper) Acquire(ctx context.Context, request func(ID) error) (*Lease, error) {
	for {
		if err := cmp.Or(k.err(), ctx.Err()); err != nil {
			return nil, err
		}
		l, err := k.attempt(ctx, request)
		if !errors.Is(err, structures.ErrOutcomeUnknown) && !errors.Is(err, structures.ErrSessionLost) {
			return l, err
		}
	}
}

func (k *Keeper) attempt(ctx context.Context, request func(ID) error) (*Lease, error) {
	session, err := k.handle.Session(ctx)
	if err != nil {
		return nil, err
	}
	if !k.slots.TryAcquire(1) {
		k.handle.ReleaseSession()
		return nil, cmp.Or(k.err(), fmt.Errorf("%w: %d leases on one handle", structures.ErrFull, structures.MaxLeases))
	}
	id := ID{uint64(session.ID()), k.serial.Add(1)}
	kept := k.handle.Promise() // before the check: either Close waits for this request, or the request sees Close
	if err = k.err(); err == nil {
		err = request(id)
	}
	if err != nil && !errors.Is(err, structures.ErrOutcomeUnknown) {
		kept()
		k.free()
		return nil, err
	}
	// A subscription's proposals keep their order, so a release from here on cannot overtake the request.
	l := &Lease{keeper: k, id: id, session: session, settled: make(chan struct{})}
	l.releasing.Context, l.releasing.proposed = context.Background(), make(chan struct{})
	l.ctx, l.cancel = context.WithCancelCause(k.during(session))
	if err = cmp.Or(err, k.loss(session)); err != nil {
		l.end(Unused, structures.ErrReleased, kept)
	} else {
		kept()
	}
	context.AfterFunc(l.ctx, l.finish)
	if err != nil {
		_ = l.wait(ctx) // a retry must not find this lease in its way
		return nil, err
	}
	return l, nil
}

// free ends a request or a lease.
func (k *Keeper) free() {
	k.handle.ReleaseSession()
	k.slots.Release(1)
}

// during returns a context that ends when the leases of a session do.
func (k *Keeper) during(session *copycat.Session) context.Context {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.session != session {
		ctx, cancel := context.WithCancelCause(k.ctx)
		k.session, k.owned = session, ctx
		go func() {
			select {
			case <-ctx.Done():
			case <-session.Done():
			case <-k.handle.Done():
			}
			cancel(k.loss(session))
		}()
	}
	return k.owned
}

// loss returns why the handle or the session has ended, or nil.
func (k *Keeper) loss(session *copycat.Session) error {
	if err := k.err(); err != nil {
		return err
	}
	if err := session.Err(); err != nil {
		return fmt.Errorf("%w: %w", structures.ErrSessionLost, err)
	}
	return nil
}

// err does not wait for the replica's lock while it runs, so a slow Apply cannot delay the signal of a loss.
func (k *Keeper) err() error {
	select {
	case <-k.handle.Done():
		return k.handle.Err()
	default:
		return context.Cause(k.ctx)
	}
}

// Close signals the end of all leases to their owners, and then closes the handle. The end of its session releases
// the leases that were still held. ctx may be the context of one of them.
func (k *Keeper) Close(ctx context.Context) error {
	defer k.markClosed()
	hadEnded := ctx.Err() != nil
	if k.cancel(structures.ErrClosed); hadEnded {
		return k.closeHandle(ctx)
	}
	return outlast(ctx, structures.ErrClosed, k.closeHandle)
}

// closeHandle also waits for the releases. It may be repeated.
func (k *Keeper) closeHandle(ctx context.Context) error {
	if err := k.handle.Close(ctx); err != nil {
		return err
	}
	if err := k.slots.Acquire(ctx, structures.MaxLeases); err != nil {
		return err
	}
	k.slots.Release(structures.MaxLeases)
	return nil
}
