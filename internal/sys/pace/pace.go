// Package pace spaces out the attempts of loops that retry or poll.
package pace

import (
	"context"
	"iter"
	"time"
)

// Sleep waits for d, or until ctx ends. It returns the context's cause, which is nil unless ctx has ended.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// Clock waits as [Sleep] does. The engine injects its own, which the simulator drives.
type Clock func(ctx context.Context, d time.Duration) error

// Backoff numbers a loop's attempts from 0. The first attempt begins at once, even if ctx has ended. A pause follows
// each attempt, and doubles from first up to longest. The sequence ends only when ctx cuts a pause short.
func (sleep Clock) Backoff(ctx context.Context, first, longest time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		pause := first
		for attempt := 0; yield(attempt) && sleep(ctx, pause) == nil; attempt++ {
			pause = min(2*pause, longest)
		}
	}
}

// Backoff is [Clock.Backoff] on the clock of package time.
func Backoff(ctx context.Context, first, longest time.Duration) iter.Seq[int] {
	return Clock(Sleep).Backoff(ctx, first, longest)
}

// Every is [Backoff] with a constant pause.
func Every(ctx context.Context, pause time.Duration) iter.Seq[int] {
	return Backoff(ctx, pause, pause)
}
