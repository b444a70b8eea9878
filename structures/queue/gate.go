package queue

import (
	"context"
	"sync/atomic"

	"github.com/copycat-replication/copycat/structures/internal/base"
)

// gate admits a handle's blocked calls in arrival order, and only as many as the local state could satisfy.
// So one new item costs one proposal for each waiting handle, not one for each waiting goroutine.
type gate struct {
	replica  *base.Replica
	front    chan struct{} // held by the call that watches the state
	recheck  base.Wakeup   // makes that call evaluate its condition again
	admitted atomic.Int64
}

func newGate(r *base.Replica) *gate {
	return &gate{replica: r, front: make(chan struct{}, 1), recheck: base.NewWakeup()}
}

// enter waits until enough, which may read the state, accepts one more call. After nil, call leave.
func (g *gate) enter(ctx context.Context, enough func(calls int) bool) error {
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

func (g *gate) leave() {
	g.admitted.Add(-1)
	g.recheck.Notify()
}
