// Package quorum implements copycat.RequireQuorum: a mark on a context, and a signal that ends the marked waits.
package quorum

import (
	"context"
	"errors"
	"sync"
)

// ErrLost is copycat.ErrNoQuorum.
var ErrLost = errors.New("no quorum")

type mark struct{}

// Require marks a context.
func Require(ctx context.Context) context.Context { return context.WithValue(ctx, mark{}, true) }

// IsRequired reports whether ctx or one of its parents is marked.
func IsRequired(ctx context.Context) bool { return ctx.Value(mark{}) != nil }

// Signal says whether a quorum is lost. The zero value says that it is not. It is safe for concurrent use.
type Signal struct {
	mu      sync.Mutex
	lost    bool
	waiters map[*guarded]struct{}
}

// Set reports a loss or its end. It never blocks for long.
func (s *Signal) Set(lost bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost = lost; !lost {
		return
	}
	for g := range s.waiters {
		g.cancel(cause{})
	}
	s.waiters = nil
}

// IsLost returns the value of the last Set.
func (s *Signal) IsLost() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

// Guard returns a context that also ends, with the error ErrLost, as soon as the quorum is lost. An unmarked
// context is returned as it is. The caller must call stop.
func (s *Signal) Guard(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	if !IsRequired(ctx) {
		return ctx, func() {}
	}
	g := &guarded{}
	g.Context, g.cancel = context.WithCancelCause(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.lost:
		g.cancel(cause{})
	case s.waiters == nil:
		s.waiters = map[*guarded]struct{}{g: {}}
	default:
		s.waiters[g] = struct{}{}
	}
	return g, func() {
		g.cancel(nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.waiters, g)
	}
}

// cause tells a cancellation by a Signal from one whose cause is the error of some other call.
type cause struct{}

func (cause) Error() string { return ErrLost.Error() }
func (cause) Unwrap() error { return ErrLost }

// guarded does not report a loss as context.Canceled, which loops take for an orderly end.
type guarded struct {
	context.Context
	cancel context.CancelCauseFunc
}

func (g *guarded) Err() error {
	err := g.Context.Err()
	if err != nil && context.Cause(g.Context) == (cause{}) {
		return ErrLost
	}
	return err
}
