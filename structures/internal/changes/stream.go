// Package changes implements watches that report the current state and then every change. A watcher that
// lags, or whose replica jumps over a snapshot, gets the current state again.
package changes

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
)

// Backlog is the number of changes by which a watcher may lag without skipping any.
const Backlog = 256

type change[E any] struct {
	revision uint64
	event    E
}

// Stream carries one state machine's events to its local watchers.
type Stream[E any] struct {
	feed     *copycat.Feed[change[E]]
	watchers atomic.Int64
}

// NewStream returns a stream without watchers.
func NewStream[E any]() *Stream[E] { return &Stream[E]{feed: copycat.NewFeed[change[E]](Backlog)} }

// Options attaches the stream to a subscription.
func (s *Stream[E]) Options() []copycat.SubscribeOption {
	return []copycat.SubscribeOption{copycat.WithFeed(s.feed)}
}

// Publish reports the change that led to a revision. Without watchers it retains nothing.
func (s *Stream[E]) Publish(c copycat.Commit, revision uint64, event E) {
	if s.watchers.Load() > 0 {
		s.feed.Publish(c, change[E]{revision, event})
	}
}

// Watcher receives a stream. OnState and OnEvent return false to end the watch.
type Watcher[S, E any] struct {
	// Load reads the local state and its revision atomically.
	Load    func() (state S, revision uint64, err error)
	OnState func(S) bool
	OnEvent func(E) bool
}

// Watch runs w until it stops, ctx ends or the subscription ends. The first state is linearizable.
func Watch[S, E any](ctx context.Context, s *Stream[E], w Watcher[S, E]) error {
	s.watchers.Add(1)
	defer s.watchers.Add(-1)
	listener, err := s.feed.Listen(ctx)
	if err != nil {
		return err
	}
	state, seen, err := w.Load()
	if err != nil || !w.OnState(state) {
		return err
	}
	for {
		next, err := listener.Next(ctx)
		if _, gap := errors.AsType[*copycat.GapError](err); gap {
			state, revision, err := w.Load()
			if err != nil || revision > seen && !w.OnState(state) {
				return err
			}
			seen = max(seen, revision)
			continue
		}
		if err != nil || next.Value.revision > seen && !w.OnEvent(next.Value.event) {
			return err
		}
		seen = max(seen, next.Value.revision)
	}
}
