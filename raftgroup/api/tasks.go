package api

import (
	"context"
	"sync"
	"time"
)

// Tasks runs what waits beside the steps: joins, calls, transfers. The default
// is goroutines and the runtime's timers; a simulation has one thread, and
// decides who goes on.
type Tasks interface {
	// Go runs f beside the caller.
	Go(f func())
	// Await waits until done is closed (nil: never), or the context ends: then
	// it returns its error. Only tasks, and what they call, may wait.
	Await(ctx context.Context, done <-chan struct{}) error
	// Within gives a context that ends after d, or with its parent.
	Within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc)
}

// GoTasks is Tasks with goroutines and the runtime's timers. The WaitGroup counts what was
// started, for whoever has to wait for it.
type GoTasks struct{ *sync.WaitGroup }

// Await implements Tasks.
func (GoTasks) Await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	default: // what has happened counts before the context does
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Within implements Tasks.
func (GoTasks) Within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d)
}
