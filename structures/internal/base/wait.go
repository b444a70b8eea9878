package base

import (
	"context"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// Await waits until ready closes, the replica stops or ctx ends. Unlike with Wait, a change costs nothing for
// the waiters that it does not concern.
func (r *Replica) Await(ctx context.Context, ready <-chan struct{}) error {
	ctx, stop := r.Guard(ctx)
	defer stop()
	select {
	case <-ready:
		return nil
	case <-r.Done():
		return r.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Signal lets a machine wake the callers of Await for one kind of change. It is not replicated.
type Signal struct{ next atomic.Pointer[chan struct{}] }

// Next returns a channel that the next Notify closes. Call it inside View.
func (s *Signal) Next() <-chan struct{} {
	if s.next.Load() == nil {
		s.next.CompareAndSwap(nil, new(make(chan struct{})))
	}
	return *s.next.Load()
}

// Notify must be called while the machine changes.
func (s *Signal) Notify() {
	if next := s.next.Swap(nil); next != nil {
		close(*next)
	}
}

// Wakeup wakes one goroutine. Notifications coalesce.
type Wakeup chan struct{}

// NewWakeup returns one without a notification.
func NewWakeup() Wakeup { return make(Wakeup, 1) }

// Notify never blocks.
func (w Wakeup) Notify() { wakeup.Send(w) }
