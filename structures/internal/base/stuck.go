package base

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/structures"
)

// stuckAfter is how long a handler may run after its context has ended, before it counts as stuck.
const stuckAfter = 10 * time.Second

// Watchdog logs the handlers of one loop that ignore the end of their contexts. Go cannot stop such a handler, so its
// worker does nothing else until it returns.
type Watchdog struct {
	handle  *handle
	workers int
	stuck   atomic.Int64
}

// NewWatchdog returns a Watchdog for a loop that runs up to so many handlers at once.
func (h *handle) NewWatchdog(workers int) *Watchdog { return &Watchdog{handle: h, workers: workers} }

// Watch observes a handler that runs under ctx. The caller must call returned when the handler has returned.
// work names what the handler is working on, and is called from another goroutine.
func (w *Watchdog) Watch(ctx context.Context, work func() slog.Attr) (returned func()) {
	done := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		if errors.Is(cause, structures.ErrReleased) { // the handler has acknowledged or resigned, and continues on purpose
			return
		}
		select {
		case <-done:
			return
		case <-time.After(stuckAfter):
		}
		if node.IsClosed(w.handle.node) {
			return // the program may have closed the logger's output too
		}
		w.handle.Logger().Warn("handler is stuck: it has not returned although its context has ended, and a goroutine dump shows where it blocks",
			work(), "cause", cause, "stuck_workers", w.stuck.Add(1), "workers", w.workers)
		<-done
		w.stuck.Add(-1)
	})
	return func() {
		stop()
		close(done)
	}
}
