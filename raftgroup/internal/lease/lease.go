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

// pauseAfter is how long a lease runs on after its last use, so that regular users do not wait for it to resume.
const pauseAfter = 5 * time.Second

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
	Unused    bool   // the state machine says that nothing relies on the lease
}

// Lease is a session as its holder sees it. It is safe for concurrent use.
type Lease struct {
	env    *hostenv.Env
	holder Holder
	key    key
	ttl    time.Duration // 0: it ends only by End

	keeper *Keeper // nil without a TTL
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu        sync.Mutex
	confirmed time.Time          // when the last acknowledged keep-alive was sent; zero: none since it began or paused
	settled   chan struct{}      // closed when it is confirmed or ends; nil while nobody waits
	stopWatch context.CancelFunc // not nil while it is confirmed
	used      bool               // since the keeper last looked
	paused    bool               // changes only under the keeper's mu too

	// Guarded by the keeper's mu.
	due           bool         // a keep-alive is to be sent as soon as the holder can act
	sent          HolderStatus // as of the last keep-alive
	leaderApplied uint64       // from the last acknowledgement
	canPause      bool         // likewise
	pausedIn      uint64       // the term whose leader has agreed to the pause
	usedAt        time.Time
	voidUpTo      time.Duration // keep-alives sent until then preceded its last pause or resumption
}

type key struct {
	group   id.Group
	session uint64
}

// New returns the lease of a session that was first proposed at asked, on the boot clock.
func New(env *hostenv.Env, holder Holder, group id.Group, session uint64, ttl time.Duration, asked time.Time) *Lease {
	l := &Lease{env: env, holder: holder, key: key{group, session}, ttl: ttl, used: true}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	if ttl > 0 && env.BootClock.Now().Sub(asked) < interval(ttl) { // else it would begin nearly expired
		l.renew(asked)
	}
	return l
}

// ID returns the session's ID.
func (l *Lease) ID() api.SessionID { return api.SessionID(l.key.session) }

// Use resumes a paused lease. It returns a channel that is closed once the lease can be relied on or has
// ended, or nil if that is so already. The lease then runs until HolderStatus.Unused, which the caller must have cleared.
func (l *Lease) Use() <-chan struct{} {
	l.mu.Lock()
	l.used = true
	if l.ttl == 0 || !l.confirmed.IsZero() || l.ctx.Err() != nil {
		l.mu.Unlock()
		return nil
	}
	if l.settled == nil {
		l.settled = make(chan struct{})
	}
	settled, paused := l.settled, l.paused
	l.mu.Unlock()
	if paused {
		l.keeper.resume(l)
	}
	return settled
}

func (l *Lease) settleLocked() {
	if l.settled != nil {
		close(l.settled)
		l.settled = nil
	}
}

// LeaderChanged has a paused lease repeat the pause to a new leader. Holder.Status must already show that one.
func (l *Lease) LeaderChanged() {
	l.mu.Lock()
	paused := l.paused
	l.mu.Unlock()
	if paused {
		l.keeper.add(l)
	}
}

// pauseIfUnused pauses a confirmed lease that has not been used for pauseAfter. The keeper's mu must be held.
func (l *Lease) pauseIfUnused(now time.Time, holder HolderStatus) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.used || !holder.Unused { // used covers a Use that is newer than holder
		l.used, l.usedAt = false, now
	}
	if !l.canPause || l.confirmed.IsZero() || now.Sub(l.usedAt) < pauseAfter {
		return false
	}
	l.stopWatch()
	l.paused, l.pausedIn, l.confirmed, l.stopWatch = true, 0, time.Time{}, nil
	return true
}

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
		s := l.key.group.Structure
		l.cancel(l.env.Named(s, fmt.Errorf("structure %s: session %d: %w", s, l.key.session, cause)))
		l.mu.Lock()
		l.settleLocked()
		l.mu.Unlock()
		l.holder.Wake()
	}
}

func (l *Lease) confirmedAt() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.confirmed
}

// Remaining returns how long the lease lasts without another keep-alive.
func (l *Lease) Remaining() time.Duration { return max(0, l.remaining()) }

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
	defer l.mu.Unlock()
	if l.confirmed.IsZero() {
		running, stop := context.WithCancel(l.env.Ctx)
		l.stopWatch = stop
		l.settleLocked()
		l.env.Spawn(func() {
			defer stop()
			l.watch(running)
		})
	}
	if sent.After(l.confirmed) {
		l.confirmed = sent
	}
}

// watch ends the lease on time, however busy the replica or the host's ticker is.
func (l *Lease) watch(running context.Context) {
	for left := l.remaining(); left > 0 && running.Err() == nil; left = l.remaining() {
		ctx, cancel := l.env.Tasks.Within(running, left)
		_ = l.env.Tasks.Await(ctx, l.ctx.Done()) // the next round finds out which it was
		cancel()
	}
	if l.env.Ctx.Err() != nil {
		l.End(fmt.Errorf("%w: %w", api.ErrSessionEnded, api.ErrClosed))
	}
}
