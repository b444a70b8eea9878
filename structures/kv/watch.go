package kv

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sort"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// EventType says how a key changed.
type EventType uint8

// The types of events.
const (
	EventPut    EventType = iota + 1
	EventDelete           // a call removed the key
	EventExpire           // the key's TTL or session ended
)

// String returns "put", "delete" or "expire".
func (t EventType) String() string {
	switch t {
	case EventPut:
		return "put"
	case EventDelete:
		return "delete"
	case EventExpire:
		return "expire"
	}
	return fmt.Sprintf("EventType(%d)", uint8(t))
}

// Event is one change of a key.
type Event[T any] struct {
	Type     EventType
	Key      string
	Revision uint64
	Old      *Entry[T] // nil if the key did not exist
	New      *Entry[T] // nil unless Type is EventPut
}

// Watch iterates over the changes in span from a revision on, in order and without gaps, and waits for
// more. Revision 0 means the one after the local copy's at the time of this call.
//
// The loop may continue after structures.ErrDecode. Any other error is the last element, and comes only
// between revisions: ctx's error, the reason why the handle stopped, or [ErrCompacted] if the watch is behind
// the retained history or comes from one that a restore, a recovery or a deletion has lost. A slow loop delays nobody else.
func (m *Map[T]) Watch(ctx context.Context, span Span, from uint64) iter.Seq2[Event[T], error] {
	if from == 0 {
		_ = m.handle.View(func() { from = m.state.Revision + 1 }) // the loop reports a stopped handle
	}
	return func(yield func(Event[T], error) bool) {
		for next := from; ; {
			events, err := m.await(ctx, next)
			if err != nil {
				yield(Event[T]{}, m.handle.Wrap("watch", err))
				return
			}
			for _, e := range events {
				if e.Revision == next && ctx.Err() != nil {
					break
				}
				next = e.Revision + 1
				if kvstate.Span(span).Contains(e.Key) && !yield(m.event(e)) {
					return
				}
			}
		}
	}
}

// await waits for a revision and returns the events from it on.
func (m *Map[T]) await(ctx context.Context, revision uint64) ([]kvstate.Event, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var h kvstate.History
	var newest uint64
	err := m.handle.Wait(ctx, func() bool {
		h, newest = m.state.History, m.state.Revision
		next, lost := h.Gaps.Resolve(revision)
		return lost || m.state.Revision >= next
	})
	if err != nil {
		return nil, err
	}
	return since(h, newest, revision)
}

// since returns the events from a revision on, of a map whose revision is newest.
func since(h kvstate.History, newest, revision uint64) ([]kvstate.Event, error) {
	next, lost := h.Gaps.Resolve(revision)
	oldest, _ := h.Gaps.Resolve(newest + 1)
	if len(h.Events) > 0 {
		oldest = h.Events[0].Revision
	}
	if next < oldest {
		return nil, &CompactedError{Revision: revision, Oldest: oldest}
	}
	if lost {
		return nil, &CompactedError{Revision: revision, Oldest: next}
	}
	return h.Events[sort.Search(len(h.Events), func(i int) bool { return h.Events[i].Revision >= revision }):], nil
}

func (m *Map[T]) event(e kvstate.Event) (Event[T], error) {
	var failed error
	decode := func(r *kvstate.Record) *Entry[T] {
		if r == nil {
			return nil
		}
		entry, err := m.entry(e.Key, r)
		failed = errors.Join(failed, err)
		return &entry
	}
	out := Event[T]{Type: EventType(e.Kind), Key: e.Key, Revision: e.Revision, Old: decode(e.Before), New: decode(e.After)}
	return out, failed
}

// SetHistory sets, for all handles, how many events the map retains for watches and how many bytes of keys
// and values they may hold. A new map retains 32,768 events and 16 MiB. The newest revision stays for
// 15 s even if it is larger. Under the default limits, a purge also shortens the history then.
func (m *Map[T]) SetHistory(ctx context.Context, events, bytes int) error {
	if events <= 0 || bytes <= 0 {
		return m.handle.Wrap("set history", fmt.Errorf("%w: %d events and %d bytes must be positive", structures.ErrInvalid, events, bytes))
	}
	_, err := m.commit(ctx, "set history", &kvpb.Command{Retention: &kvpb.Retention{Events: uint64(events), Bytes: uint64(bytes)}})
	return err
}
