package subscription

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// Bounded staleness needs no leader lease. A completed barrier covers all that was committed before it
// began, so the copy is never staler than the age of that beginning, by this node's clock that counts suspend.

const (
	// idleRenewals is how many renewals without a read end the renewing, so that the group can quiesce.
	idleRenewals = 8
	// minRenewalPause keeps a bound below the round-trip time from causing a busy loop.
	minRenewalPause = time.Millisecond
)

// freshness is what a subscription knows of how stale its copy is.
type freshness struct {
	newest  atomic.Pointer[confirmation]
	renewer atomic.Pointer[renewer] // nil: none runs
}

// confirmation says that index covers all that was committed before began.
type confirmation struct {
	began time.Time
	index uint64
}

// renewer is the task that repeats barriers for the tightest bound in use.
type renewer struct {
	bound time.Duration
	used  atomic.Bool // a read has needed it since its last renewal
	stop  context.CancelFunc
}

// ReadFresh implements raftgroup.Subscription.ReadFresh, which has the contract.
func (q *Reads) ReadFresh(ctx context.Context, bound time.Duration) error {
	if bound <= 0 {
		return q.ReadBarrier(ctx)
	}
	if c := q.fresh.newest.Load(); c == nil || q.env.BootClock.Now().Sub(c.began) >= bound || q.progress.applied.Load() < c.index {
		if err := q.refresh(ctx); err != nil {
			return err
		}
	}
	q.keepFresh(bound)
	return nil
}

// refresh runs a barrier and records it.
func (q *Reads) refresh(ctx context.Context) (err error) {
	c := &confirmation{began: q.env.BootClock.Now()}
	point, err := q.barrier(ctx)
	if err != nil {
		return err
	}
	c.index = point.Index
	for {
		if old := q.fresh.newest.Load(); old != nil && old.began.After(c.began) || q.fresh.newest.CompareAndSwap(old, c) {
			return nil
		}
	}
}

// keepFresh has the confirmation renewed before it is as old as bound.
func (q *Reads) keepFresh(bound time.Duration) {
	old := q.fresh.renewer.Load()
	if old != nil && old.bound <= bound {
		if bound/2 < old.bound && !old.used.Load() { // a much looser bound does not keep a fast renewer going
			old.used.Store(true)
		}
		return
	}
	ctx, stop := context.WithCancel(q.progress.ctx)
	r := &renewer{bound: bound, stop: stop}
	if !q.fresh.renewer.CompareAndSwap(old, r) || !q.env.Spawn(func() { q.renewFreshness(ctx, r) }) {
		stop()
	} else if old != nil {
		old.stop()
	}
}

func (q *Reads) renewFreshness(ctx context.Context, r *renewer) {
	defer r.stop()
	defer q.fresh.renewer.CompareAndSwap(r, nil)
	for idle := 0; idle < idleRenewals; idle++ {
		age := q.env.BootClock.Now().Sub(q.fresh.newest.Load().began)
		if q.env.Sleep(ctx, max(r.bound/2-age, minRenewalPause)) != nil {
			return
		}
		within, cancel := q.env.Tasks.Within(ctx, q.env.CallTimeout)
		_ = q.refresh(within) // a reader whose bound runs out gets the error from its own barrier
		cancel()
		if r.used.Swap(false) {
			idle = 0
		}
	}
}

// ReadAtLeast implements raftgroup.Subscription.ReadAtLeast, which has the contract.
func (q *Reads) ReadAtLeast(ctx context.Context, p api.Position) error {
	if p.IsZero() {
		return q.awaitWhole(ctx)
	}
	err := q.progress.awaitIndex(ctx, 1) // only then is the incarnation known
	if err == nil {
		err = position.CheckHistory(position.PartsOf(p), position.PartsOf(q.Position()))
	}
	if err == nil {
		err = q.progress.awaitIndex(ctx, p.Index())
	}
	if err != nil {
		return fmt.Errorf("structure %s: read at least %s: %w", q.cfg.Structure, p, err)
	}
	return nil
}

// awaitWhole waits while a Durable's database may lack a part of the state.
func (q *Reads) awaitWhole(ctx context.Context) error {
	if !q.progress.partial.Load() {
		return nil
	}
	if err := q.progress.awaitIndex(ctx, 1); err != nil {
		return fmt.Errorf("structure %s: the database is not restored: %w", q.cfg.Structure, err)
	}
	return nil
}

// AwaitIndex waits until the state machine has the effect of the log up to an index.
func (s *Subscription) AwaitIndex(ctx context.Context, index uint64) error {
	if s.machine.resume.stored.Index > index { // a durable one can be ahead of the commit index that a crash has left
		return nil
	}
	return s.machine.progress.awaitIndex(ctx, index)
}

// Position implements raftgroup.Subscription.Position, which has the contract.
func (q *Reads) Position() api.Position {
	if q == nil {
		return api.Position{}
	}
	return q.progress.reached.position()
}
