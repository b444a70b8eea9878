package base

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
)

const (
	// RecordOverhead is what a machine's Size should count for each record beside its keys and values.
	RecordOverhead = 48
	// trimAfter is how long a history with a surplus must be unchanged, in log time, before it is trimmed.
	// Watchers have that long to read it.
	trimAfter = 15 * time.Second
	// trimSpread is the longest random delay of a trim, so that most handles find it done.
	trimSpread = time.Second
)

// freeing is a command that may say that it adds no data. It then commits on a full disk too.
type freeing interface{ FreesSpace() bool }

// contextFor returns the context under which a command is proposed.
func contextFor(ctx context.Context, command Message) context.Context {
	if c, ok := command.(freeing); ok && c.FreesSpace() {
		return copycat.UseDiskReserve(ctx)
	}
	return ctx
}

// sizer is a Machine that estimates its snapshot in bytes.
type sizer interface{ Size() int64 }

// StateSize implements copycat.StateSizer.
func (r *Replica) StateSize() (size int64) {
	size = -1
	if s, ok := r.machine.(sizer); ok {
		_ = r.View(func() { size = s.Size() }) // unknown if the replica has stopped
	}
	return size
}

// Trimmer is a Machine whose history can outlive the data. Later writes trim it, or else a handle does.
type Trimmer interface {
	// Surplus returns the current revision if the history is worth trimming, and otherwise 0.
	Surplus() uint64
	// TrimCommand returns the version 2 command that removes the surplus.
	TrimCommand() Message
}

// surplus follows how long a Trimmer has had a surplus. It is guarded by Replica.mu.
type surplus struct {
	machine    Trimmer // or nil
	revision   uint64
	since, now time.Time     // log times; zero after a restore
	found      chan struct{} // has a token if the surplus has changed
	trimmer    *latch        // starts trimHistory
}

// observe is called after each change of the state, at its log time if that is known.
func (s *surplus) observe(now time.Time) {
	if s.machine == nil {
		return
	}
	revision := s.machine.Surplus()
	if revision != s.revision || s.since.IsZero() || now.IsZero() {
		s.revision, s.since = revision, now
	}
	if s.now = now; revision != 0 {
		select {
		case s.found <- struct{}{}:
			s.trimmer.fire()
		default:
		}
	}
}

// startTrimming runs trimHistory for a Trimmer. stop waits for its end.
func (h *handle) startTrimming() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var trimming sync.WaitGroup
	if _, ok := h.machine.(Trimmer); ok {
		trimming.Go(func() { h.trimHistory(ctx) })
	}
	return func() { cancel(); trimming.Wait() }
}

// trimHistory proposes a trim whenever a surplus has lasted, until ctx ends. The wait counts from the log time
// of the last change, so it also ends in processes that run for less than that.
func (h *handle) trimHistory(ctx context.Context) {
	var due <-chan time.Time
	var revision uint64
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.surplus.found:
			_ = h.View(func() { // a stopped replica ends ctx
				s := &h.surplus
				// Spread only what is not overdue: this process may not run for long.
				wait := trimAfter - s.now.Sub(s.since)
				if wait > 0 {
					wait += rand.N(trimSpread)
				}
				revision, due = s.revision, time.After(wait)
			})
		case <-due:
			var command Message
			_ = h.View(func() {
				if revision != 0 && h.surplus.revision == revision {
					command = h.surplus.machine.TrimCommand()
				}
			})
			if command != nil {
				_, _ = h.propose(ctx, 0, V2, Limit{}, command) // the surplus stays if it fails
				due = time.After(trimAfter)
			}
		}
	}
}
