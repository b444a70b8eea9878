package subscription

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/readdelay"
)

// With a read delay, a barrier uses a cached ReadIndex result, which is renewed in the background while
// reads continue. Package readdelay says why that is linearizable.

const (
	// renewAfterRead is how long renewals outlast the last read. Then the group can quiesce.
	renewAfterRead = 2 * time.Second
	// maxRenewals bounds the renewals in flight.
	maxRenewals = 8
	// renewalGrace is how long a renewal outlasts the delay, to measure a round trip that is too long.
	renewalGrace = time.Second
)

// readCache is a subscription's part in local reads.
type readCache struct {
	abandoned atomic.Uint32 // counts the proposals whose callers have not learned the outcome
	settled   atomic.Uint32 // what abandoned was when a read round last began to wait for them
	local     atomic.Pointer[localReads]
}

// localReads exists from a subscription's first read with a delay.
type localReads struct {
	results       atomic.Pointer[readdelay.Results] // written under mu
	wanted        atomic.Bool                       // there was a read since the last renewal
	renewing      atomic.Bool
	inFlight      atomic.Int32
	local, remote atomic.Uint64

	mu         sync.Mutex
	roundTrips readdelay.RoundTrips
}

// cachedPoint returns what a read must wait for, and the log time up to which timers may be due. False: the
// read needs a round trip.
func (m *machine) cachedPoint(ctx context.Context) (_ ReadPoint, due int64, ok bool) {
	s := m.sub
	gate := s.gate.Load()
	if gate == nil || gate.Delay() == 0 || ctx.Err() != nil {
		return ReadPoint{}, 0, false
	}
	if s.cache.local.Load() == nil {
		s.cache.local.CompareAndSwap(nil, new(localReads))
	}
	l := s.cache.local.Load()
	l.keepRenewing(m)
	p, ok := l.results.Load().Choose(gate, s.cache.abandoned.Load(), s.env.BootClock.Now())
	if ok {
		l.local.Add(1)
		s.env.LocalReads.Add(1)
	} else {
		l.remote.Add(1)
		s.env.RemoteReads.Add(1)
	}
	return ReadPoint{Index: p.Index, Time: p.Earliest}, p.Latest, ok
}

// readIndex asks the leader, and caches the answer if the structure has a delay.
func (m *machine) readIndex(ctx context.Context) (ReadPoint, error) {
	l, clock := m.sub.cache.local.Load(), m.sub.env.BootClock
	if l == nil {
		return m.sub.readIndex(ctx)
	}
	r := readdelay.Result{Settled: m.sub.cache.settled.Load(), Began: clock.Now()}
	point, err := m.sub.readIndex(ctx)
	if err == nil {
		r.Index, r.LogTime, r.Received = point.Index, point.Time, clock.Now()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.results.Store(l.results.Load().With(r))
		l.roundTrips.Add(r)
	}
	return point, err
}

func (l *localReads) roundTrip(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.roundTrips.Typical(now)
}

func (l *localReads) keepRenewing(m *machine) {
	if !l.wanted.Load() {
		l.wanted.Store(true)
	}
	if !l.renewing.Load() && l.renewing.CompareAndSwap(false, true) {
		m.sub.env.Spawn(func() { l.renew(m) })
	}
}

// renew begins a ReadIndex request in each period, without waiting for the previous one.
func (l *localReads) renew(m *machine) {
	defer l.renewing.Store(false)
	env := m.sub.env
	for idle := time.Duration(0); idle < renewAfterRead; {
		delay := m.sub.gate.Load().Delay()
		period := readdelay.Period(delay)
		if delay == 0 || env.Sleep(m.ctx, period) != nil {
			return
		}
		if idle += period; l.wanted.Swap(false) {
			idle = 0
		}
		// Results that expire before they arrive are only good for noticing a faster network.
		useless := l.roundTrip(env.BootClock.Now()) >= readdelay.Validity(delay)
		if n := l.inFlight.Load(); n >= maxRenewals || n > 0 && useless {
			continue
		}
		l.inFlight.Add(1)
		env.Spawn(func() {
			defer l.inFlight.Add(-1)
			ctx, cancel := env.Tasks.Within(m.ctx, delay+renewalGrace)
			defer cancel()
			_, _ = m.readIndex(ctx) // a reader without a result gets the error from its own round trip
		})
	}
}

// ReadCounts implements raftgroup.Subscription.ReadCounts, which has the contract.
func (s *Subscription) ReadCounts() (local, remote uint64) {
	if l := s.cache.local.Load(); l != nil {
		return l.local.Load(), l.remote.Load()
	}
	return 0, 0
}

// addShortDelay reports a delay that does not cover this node's round trip.
func (s *Subscription) addShortDelay(o *api.SubscriptionObstacles) {
	l := s.cache.local.Load()
	if l == nil {
		return
	}
	delay, roundTrip := s.gate.Load().Delay(), l.roundTrip(s.env.BootClock.Now())
	if delay > 0 && roundTrip > 0 && !readdelay.Suffices(delay, roundTrip) {
		lazymap.Put(&o.ShortDelay, s.cfg.Structure, api.ShortDelay{Delay: delay, RoundTrip: roundTrip, Enough: readdelay.Suggest(roundTrip)})
	}
}

// SetGate passes the gate of the subscription's replica. The previous one stays if that has none.
func (p Port) SetGate(gate *readdelay.Gate) {
	if gate != nil {
		p.s.gate.Store(gate)
	}
}

// hiddenFor returns how long a committed entry stays hidden.
func (s *Subscription) hiddenFor(index uint64) time.Duration {
	if gate := s.gate.Load(); gate != nil {
		return gate.Remaining(index, s.env.BootClock.Now())
	}
	return 0
}

// awaitVisible waits until the caller may reveal a committed entry.
func (s *Subscription) awaitVisible(ctx context.Context, index uint64) error {
	if left := s.hiddenFor(index); left > 0 && s.env.Sleep(ctx, left) != nil {
		return ctx.Err()
	}
	return nil
}

// revealsOpenSessions reports whether a read could miss a session that its owner already has. A state
// machine that rules that out spares its first proposal in a session a second delay.
func (s *Subscription) revealsOpenSessions() bool {
	_, hides := s.machine.user.(interface{ HidesOpenSessions() })
	return !hides
}

// concealCommit replaces the ErrNoResult of a subscription that has ended, if reads may still miss the change.
func (s *Subscription) concealCommit(change []byte, err error) error {
	ended := errors.Is(err, api.ErrNoResult) && err != api.ErrNoResult //nolint:errorlint // delivery has passed a change with the bare error
	if !ended || s.hiddenFor(s.owed.Load()) == 0 {
		return err
	}
	return s.proposalError(change, fmt.Errorf("%w: %w", api.ErrOutcomeUnknown, s.machine.why()))
}

// awaitsRelease reports whether delivery waits for the gate, which opens even if the replica has stopped.
func (d *deliverer) awaitsRelease() bool {
	g := d.sub.source()
	return d.sub.gate.Load() != nil && g != nil && g == d.group && d.index() < g.Committed()
}
