package subscription

import (
	"context"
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

// localReads exists from a subscription's first read with a delay.
type localReads struct {
	results  atomic.Pointer[readdelay.Results] // written under mu
	wanted   atomic.Bool                       // there was a read since the last renewal
	renewing atomic.Bool
	inFlight atomic.Int32

	mu         sync.Mutex
	roundTrips readdelay.RoundTrips
}

// cachedPoint returns what a read must wait for, and the log time up to which timers may be due. False: the
// read needs a round trip.
func (q *Reads) cachedPoint(ctx context.Context) (_ ReadPoint, due int64, ok bool) {
	gate := q.gate.Load()
	if gate == nil || gate.Delay() == 0 || ctx.Err() != nil {
		return ReadPoint{}, 0, false
	}
	if q.local.Load() == nil {
		q.local.CompareAndSwap(nil, new(localReads))
	}
	l := q.local.Load()
	q.keepRenewing(l)
	p, ok := l.results.Load().Choose(gate, q.progress.abandoned.Load(), q.env.BootClock.Now())
	if ok {
		q.env.LocalReads.Add(1)
	} else {
		q.env.RemoteReads.Add(1)
	}
	return ReadPoint{Index: p.Index, Time: p.Earliest}, p.Latest, ok
}

// readIndex asks the leader, and caches the answer if the structure has a delay.
func (q *Reads) readIndex(ctx context.Context) (ReadPoint, error) {
	l, clock := q.local.Load(), q.env.BootClock
	if l == nil {
		return q.askLeader(ctx)
	}
	r := readdelay.Result{Settled: q.settled.Load(), Began: clock.Now()}
	point, err := q.askLeader(ctx)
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

func (q *Reads) keepRenewing(l *localReads) {
	if !l.wanted.Load() {
		l.wanted.Store(true)
	}
	if !l.renewing.Load() && l.renewing.CompareAndSwap(false, true) {
		q.env.Spawn(func() { q.renewResults(l) })
	}
}

// renewResults begins a ReadIndex request in each period, without waiting for the previous one.
func (q *Reads) renewResults(l *localReads) {
	defer l.renewing.Store(false)
	env := q.env
	for idle := time.Duration(0); idle < renewAfterRead; {
		delay := q.gate.Load().Delay()
		period := readdelay.Period(delay)
		if delay == 0 || env.Sleep(q.progress.ctx, period) != nil {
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
			ctx, cancel := env.Tasks.Within(q.progress.ctx, delay+renewalGrace)
			defer cancel()
			_, _ = q.readIndex(ctx) // a reader without a result gets the error from its own round trip
		})
	}
}

// addShortDelay reports a delay that does not cover this node's round trip.
func (q *Reads) addShortDelay(o *api.SubscriptionObstacles) {
	l := q.local.Load()
	if l == nil {
		return
	}
	delay, roundTrip := q.gate.Load().Delay(), l.roundTrip(q.env.BootClock.Now())
	if delay > 0 && roundTrip > 0 && !readdelay.Suffices(delay, roundTrip) {
		lazymap.Put(&o.ShortDelay, q.cfg.Structure, api.ShortDelay{Delay: delay, RoundTrip: roundTrip, Enough: readdelay.Suggest(roundTrip)})
	}
}

// SetGate passes the gate of the subscription's replica. The previous one stays if that has none.
func (p Port) SetGate(gate *readdelay.Gate) {
	if gate != nil {
		p.s.gate.Store(gate)
	}
}

// hiddenFor returns how long a committed entry stays hidden.
func (l *link) hiddenFor(index uint64) time.Duration {
	if gate := l.gate.Load(); gate != nil {
		return gate.Remaining(index, l.env.BootClock.Now())
	}
	return 0
}

// awaitVisible waits until the caller may reveal a committed entry.
func (l *link) awaitVisible(ctx context.Context, index uint64) error {
	if left := l.hiddenFor(index); left > 0 && l.env.Sleep(ctx, left) != nil {
		return ctx.Err()
	}
	return nil
}

// awaitsRelease reports whether delivery waits for the gate, which opens even if the replica has stopped.
func (d *deliverer) awaitsRelease() bool {
	g := d.delivery.source()
	return d.delivery.gate.Load() != nil && g != nil && g == d.group && d.index() < g.Committed()
}
