package kv

import (
	"cmp"
	"context"
	"iter"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Watch iterates over the changes in span from a revision on, in order and without gaps, and waits for
// more. Revision 0 means the one after the local copy's at the time of this call.
//
// The loop may continue after structures.ErrDecode. Any other error is the last element, and comes only
// between revisions: ctx's error, copycat.ErrNoQuorum under copycat.RequireQuorum, the reason why the handle
// stopped, or [ErrCompacted] if the watch is behind the retained history or comes from one that a restore, a
// recovery or a deletion has lost. A slow loop delays nobody else, and a waiting one costs nothing
// while other keys change.
func (m *Map[T]) Watch(ctx context.Context, span Span, from uint64) iter.Seq2[Event[T], error] {
	start := m.Watcher(span, from)
	return func(yield func(Event[T], error) bool) {
		w := &Watcher[T]{m: m, span: span, oldest: start.oldest}
		w.next.Store(start.next.Load())
		w.Events(ctx)(yield)
	}
}

// Watcher is a watch that knows how far it has come. It holds no resources and needs no closing.
type Watcher[T any] struct {
	m      *Map[T]
	span   Span
	oldest uint64 // in the history when the watcher was created
	next   atomic.Uint64
	idle   atomic.Pointer[kvstate.IdleWatcher] // while the loop waits
}

// Watcher returns a watcher of the changes in span from a revision on. The arguments are those of [Map.Watch].
func (m *Map[T]) Watcher(span Span, from uint64) *Watcher[T] {
	w := &Watcher[T]{m: m, span: span}
	_ = m.handle.View(func() { // Events reports a stopped handle
		m.state.History.Spill.Want()
		from, w.oldest = cmp.Or(from, m.state.Revision+1), oldest(&m.state.History, m.state.Revision)
	})
	w.next.Store(max(from, 1))
	return w
}

// Revision returns the revision up to which the loop over Events has handled every change in the span. It also
// advances past changes outside the span, so a watch from Revision()+1 works long after the last event has been
// compacted. It is safe to call from any goroutine.
func (w *Watcher[T]) Revision() uint64 {
	var passed uint64
	if idle := w.idle.Load(); idle != nil { // first, because await moves its progress to next
		passed = idle.Passed()
	}
	return max(passed, w.next.Load()-1)
}

// Events is [Map.Watch] from Revision()+1 on. After a loop has ended, another one may follow. If the first
// stopped amid the events of one revision, the second begins with all of them.
func (w *Watcher[T]) Events(ctx context.Context) iter.Seq2[Event[T], error] {
	return func(yield func(Event[T], error) bool) {
		for lazy, err := range w.LazyEvents(ctx) {
			var event Event[T]
			if err == nil {
				event, err = lazy.decode()
			}
			if !yield(event, err) {
				return
			}
		}
	}
}

// LazyEvents is [Watcher.Events] for a loop that does not need both values of every event. It copies or decodes a value
// only when the loop asks for it. Every error ends the loop.
func (w *Watcher[T]) LazyEvents(ctx context.Context) iter.Seq2[LazyEvent[T], error] {
	return func(yield func(LazyEvent[T], error) bool) {
		for {
			events, err := w.await(ctx)
			if err != nil {
				yield(LazyEvent[T]{}, w.m.handle.Wrap("watch", err))
				return
			}
			for len(events) > 0 && ctx.Err() == nil {
				var more bool
				if events, more = w.deliver(events, yield); !more {
					return
				}
			}
		}
	}
}

// deliver yields the first revision of events and returns the rest. more is false if the loop has stopped.
func (w *Watcher[T]) deliver(events []kvstate.Event, yield func(LazyEvent[T], error) bool) (rest []kvstate.Event, more bool) {
	revision, more := events[0].Revision, true
	candidates, rest := kvstate.SplitRevision(events, kvstate.Span(w.span))
	for i := range candidates {
		if !kvstate.Span(w.span).Contains(candidates[i].Key) {
			continue
		}
		if !more {
			return nil, false
		}
		more = yield(w.m.event(candidates[i]), nil)
	}
	w.next.Store(revision + 1)
	return rest, more
}

// await returns the events from the next revision on. If there are none, it first waits for a change in the span.
func (w *Watcher[T]) await(ctx context.Context) ([]kvstate.Event, error) {
	for {
		events, idle, err := w.poll(ctx)
		if idle == nil {
			return events, err
		}
		w.idle.Store(idle)
		err = w.m.handle.Await(ctx, idle.Woken())
		idle.Stop()
		w.next.Store(max(w.next.Load(), idle.Passed()+1))
		if w.idle.Store(nil); err != nil {
			return nil, err
		}
	}
}

// poll returns the events from the next revision on, or else begins to wait for them.
func (w *Watcher[T]) poll(ctx context.Context) (_ []kvstate.Event, idle *kvstate.IdleWatcher, _ error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	var h kvstate.History
	var newest uint64
	revision, state := w.next.Load(), w.m.state
	err := w.m.handle.View(func() {
		h, newest = state.History, state.Revision
		h.Spill.Want() // a snapshot brings a new one
		if next, lost := h.Gaps.Resolve(revision); !lost && newest < next {
			idle = state.WatchNext(kvstate.Span(w.span))
		}
	})
	if err != nil || idle != nil {
		return nil, idle, err
	}
	events, err := since(h, newest, revision)
	if next, lost := h.Gaps.Resolve(revision); err != nil && !lost && next >= w.oldest {
		if spilled := h.Spill.Since(next); len(spilled) > 0 {
			return spilled, nil, nil
		}
	}
	return events, nil, err
}

// oldest returns the first revision that a watch can start from, in a map whose revision is newest.
func oldest(h *kvstate.History, newest uint64) uint64 {
	if len(h.Events) > 0 {
		return h.Events[0].Revision
	}
	next, _ := h.Gaps.Resolve(newest + 1)
	return next
}

// since returns the events from a revision on, of a map whose revision is newest.
func since(h kvstate.History, newest, revision uint64) ([]kvstate.Event, error) {
	next, lost := h.Gaps.Resolve(revision)
	if first := oldest(&h, newest); lost || next < first {
		return nil, &CompactedError{Revision: revision, Oldest: max(first, next)}
	}
	return kvstate.From(h.Events, revision), nil
}

// SetHistory sets, for all handles, how many events the map retains for watches and [Map.ViewAt], and
// how many bytes of keys and values they may hold. A new map retains 32,768 events and 16 MiB. The newest revision
// stays for 15 s even if it is larger. Under the default limits, the history also drops a large deletion once the
// map has been unchanged for 15 s: more than 1 MiB, and more than the map's remaining data.
func (m *Map[T]) SetHistory(ctx context.Context, events, bytes int) error {
	limits, err := kvstate.NewRetention(events, bytes)
	if err != nil {
		return m.handle.Wrap("set history", err)
	}
	_, err = m.commit(ctx, "set history", &kvpb.Command{Retention: limits})
	return err
}
