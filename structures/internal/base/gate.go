package base

import (
	"context"
	"sync/atomic"
)

// Gate admits a handle's blocked calls in arrival order, and only as many as the local state could satisfy.
// So one new item costs one proposal for each waiting handle, not one for each waiting goroutine.
type Gate struct {
	replica  *Replica
	front    chan struct{} // held by the call that watches the state
	recheck  Wakeup        // makes that call evaluate its condition again
	admitted atomic.Int64
}

// NewGate returns a gate whose conditions read the state of r.
func NewGate(r *Replica) *Gate {
	return &Gate{replica: r, front: make(chan struct{}, 1), recheck: NewWakeup()}
}

// Enter waits until enough, which may read the state, accepts one more call. After nil, call Leave.
func (g *Gate) Enter(ctx context.Context, enough func(calls int) bool) error {
	ctx, stop := g.replica.Guard(ctx)
	defer stop()
	select {
	case g.front <- struct{}{}:
		defer func() { <-g.front }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		var ok bool
		changed, err := g.replica.Watch(func() { ok = enough(int(g.admitted.Load()) + 1) })
		if err != nil {
			return err
		}
		if ok {
			g.admitted.Add(1)
			return nil
		}
		select {
		case <-changed:
		case <-g.recheck:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Leave ends a call that Enter has admitted.
func (g *Gate) Leave() {
	g.admitted.Add(-1)
	g.recheck.Notify()
}

// Recheck makes the first waiting call evaluate its condition again, although the state has not changed.
func (g *Gate) Recheck() { g.recheck.Notify() }
