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
	slot     *slot[E]
}

// Stream carries one state machine's events to its local watchers.
type Stream[E any] struct {
	feed  *copycat.Feed[change[E]]
	slots slots[E]
	last  atomic.Pointer[copycat.Position] // of the call that published last
}

// NewStream returns a stream without watchers.
func NewStream[E any]() *Stream[E] { return &Stream[E]{feed: copycat.NewFeed[change[E]](Backlog)} }

// Options attaches the stream to a subscription.
func (s *Stream[E]) Options() []copycat.SubscribeOption {
	return []copycat.SubscribeOption{copycat.WithFeed(s.feed)}
}

// Publish reports the change that led to a revision. It retains only what a watcher has yet to read.
func (s *Stream[E]) Publish(c copycat.Commit, revision uint64, event E) {
	if slot := s.slots.add(event); slot != nil {
		s.last.Store(new(c.Position))
		s.feed.Publish(c, change[E]{revision, slot})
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
	reader := s.slots.open()
	defer reader.close()
	listener, err := s.feed.Listen(ctx)
	if err != nil {
		return err
	}
	state, seen, err := w.Load()
	if err != nil || !w.OnState(state) {
		return err
	}
	var loaded *copycat.Position // the state that was loaded after a gap covers the events up to here
	for {
		next, err := listener.Next(ctx)
		if gap, ok := errors.AsType[*copycat.GapError](err); ok {
			if loaded != nil && gap.Resume.Compare(*loaded) <= 0 {
				continue // the feed has dropped only events that the watcher would skip
			}
			loaded = s.last.Load()
			state, revision, err := w.Load()
			if err != nil || revision > seen && !w.OnState(state) {
				return err
			}
			seen = max(seen, revision)
			continue
		}
		if err != nil {
			return err
		}
		if event := reader.take(next.Value.slot); next.Value.revision > seen && !w.OnEvent(event) {
			return nil
		}
		seen = max(seen, next.Value.revision)
	}
}
