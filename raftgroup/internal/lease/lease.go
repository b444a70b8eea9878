package lease

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// The range of a session's TTL.
const (
	MinTTL = time.Second
	MaxTTL = 365 * 24 * time.Hour
)

// interval is the time between two keep-alives.
func interval(ttl time.Duration) time.Duration { return max(300*time.Millisecond, ttl/32) }

// holderTerm is how long a keep-alive extends a lease. An outage may begin just before the next one, and
// sending and acknowledging wait for ticks. The extra time lets a lease survive any outage shorter than its TTL.
func holderTerm(ttl time.Duration) time.Duration { return ttl + interval(ttl) + 300*time.Millisecond }

// LeaderTerm is how long another node must wait to be sure that a lease has ended. Each of the two clocks
// may be off by 1/12, which is chrony's default limit for slewing. It adds time for the holder to be scheduled.
func LeaderTerm(ttl time.Duration) time.Duration {
	return holderTerm(ttl)/11*13 + 150*time.Millisecond
}

// Holder is the subscription that owns a lease. Its methods must not block.
type Holder interface {
	// Status describes the holder now.
	Status() HolderStatus
	// Wake is called when the lease has ended.
	Wake()
}

// HolderStatus is what a subscription knows of its group. The zero value says that it has no replica.
type HolderStatus struct {
	Leader    id.Node // zero: unknown
	Term      uint64
	Running   bool   // the replica can store and propose entries
	Committed uint64 // as far as the replica knows
	Applied   uint64 // by the state machine
	Hidden    uint64 // up to here only a read delay keeps entries from the state machine
}

// Lease is a session as its holder sees it. It is safe for concurrent use.
type Lease struct {
	env    *hostenv.Env
	holder Holder
	key    key
	ttl    time.Duration // 0: it ends only by End

	ctx     context.Context
	cancel  context.CancelCauseFunc
	settled chan struct{} // closed: it was confirmed, or has ended
	settle  func()

	mu        sync.Mutex
	confirmed time.Time // when the last acknowledged keep-alive was sent; zero: none yet

	// Guarded by the keeper's mu.
	due           bool         // a keep-alive is to be sent as soon as the holder can act
	sent          HolderStatus // as of the last keep-alive
	leaderApplied uint64       // from the last acknowledgement
}

type key struct {
	group   id.Group
	session uint64
}

// New returns the lease of a session that was first proposed at asked, on the boot clock.
func New(env *hostenv.Env, holder Holder, group id.Group, session uint64, ttl time.Duration, asked time.Time) *Lease {
	l := &Lease{env: env, holder: holder, key: key{group, session}, ttl: ttl, settled: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	l.settle = sync.OnceFunc(func() { close(l.settled) })
	switch {
	case ttl == 0:
		l.settle()
	case env.BootClock.Now().Sub(asked) < interval(ttl): // else it would begin nearly expired
		l.renew(asked)
	}
	return l
}

// ID returns the session's ID.
func (l *Lease) ID() api.SessionID { return api.SessionID(l.key.session) }

// Settled is closed once the lease can be relied on, or has ended.
func (l *Lease) Settled() <-chan struct{} { return l.settled }

// Done is closed when the lease ends.
func (l *Lease) Done() <-chan struct{} {
	l.remaining()
	return l.ctx.Done()
}

// Err says why the lease has ended, or is nil. It reads the clock, so it is right even just after a pause.
func (l *Lease) Err() error {
	l.remaining()
	return context.Cause(l.ctx)
}

// End ends the lease, unless it has ended.
func (l *Lease) End(cause error) {
	if l.ctx.Err() == nil {
		l.cancel(fmt.Errorf("structure %s: session %d: %w", l.key.group.Structure, l.key.session, cause))
		l.settle()
		l.holder.Wake()
	}
}

func (l *Lease) confirmedAt() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.confirmed
}

func (l *Lease) remaining() time.Duration { return l.remainingAt(l.env.BootClock.Now()) }

// remainingAt returns how long a confirmed lease lasts, and ends one that has run out.
func (l *Lease) remainingAt(now time.Time) time.Duration {
	confirmed := l.confirmedAt()
	if confirmed.IsZero() || l.ctx.Err() != nil {
		return 0
	}
	left := holderTerm(l.ttl) - now.Sub(confirmed)
	if left <= 0 {
		l.End(fmt.Errorf("%w: no leader confirmed a keep-alive within the TTL of %s", api.ErrSessionEnded, l.ttl))
	}
	return left
}

// renew notes that a keep-alive was acknowledged.
func (l *Lease) renew(sent time.Time) {
	l.mu.Lock()
	first := l.confirmed.IsZero()
	if sent.After(l.confirmed) {
		l.confirmed = sent
	}
	l.mu.Unlock()
	if first {
		l.settle()
		l.env.Spawn(l.watch)
	}
}

// watch ends the lease on time, however busy the replica or the host's ticker is.
func (l *Lease) watch() {
	for left := l.remaining(); left > 0; left = l.remaining() {
		ctx, cancel := l.env.Tasks.Within(l.env.Ctx, left)
		_ = l.env.Tasks.Await(ctx, l.ctx.Done()) // the next round finds out which it was
		cancel()
		if l.env.Ctx.Err() != nil {
			l.End(fmt.Errorf("%w: %w", api.ErrSessionEnded, api.ErrClosed))
		}
	}
}
