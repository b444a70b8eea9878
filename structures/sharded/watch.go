package sharded

import (
	"cmp"
	"context"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
	"github.com/copycat-replication/copycat/structures/kv"
)

// EventType says how a key changed. It is an alias of [kv.EventType], with the method [kv.EventType.String].
type EventType = kv.EventType

// The types of events.
const (
	EventPut    = kv.EventPut
	EventDelete = kv.EventDelete
	EventExpire = kv.EventExpire
)

// Event is one change of a key. Unless it is a put, its entry has only Key and Revision.
type Event[T any] struct {
	Type EventType
	Entry[T]
	Cursor Cursor // resumes after this event
}

// Watcher delivers each change under a prefix once. The events of one key or tag are in order; those of
// different shards interleave. Only Close may be called concurrently with its other methods.
type Watcher[T any] struct {
	s *Store[T]
	place
	requireQuorum bool // for every Next
}

// Watch starts a watcher after a cursor, or at the present if from is empty. It needs every shard to start.
// Later, an unavailable shard only delays events. ctx bounds only this call: close the watcher when done.
// copycat.RequireQuorum on ctx also applies to each Next.
func (s *Store[T]) Watch(ctx context.Context, prefix string, from Cursor) (*Watcher[T], error) {
	return s.watch(ctx, prefix, from, false)
}

// watch is Watch. If the watcher continues a running one, it may begin with events that only a shard's spill has.
func (s *Store[T]) watch(ctx context.Context, prefix string, from Cursor, continues bool) (*Watcher[T], error) {
	if err := cmp.Or(checkPrefix(prefix), checkConsistent(s.member.state.Current())); err != nil {
		return nil, s.wrap("watch", err)
	}
	sequences, err := from.resolve(ctx, s.router, continues)
	if err != nil {
		return nil, s.wrap("watch", err)
	}
	w := &Watcher[T]{
		s: s, requireQuorum: copycat.IsQuorumRequired(ctx),
		place: place{tails: &s.tails, router: s.router, span: kvstate.Span(kv.Prefix(prefix)), wake: base.NewWakeup(), sequences: sequences},
	}
	w.ctx, w.stop = context.WithCancelCause(s.ctx)
	s.tails.add(&w.place)
	return w, nil
}

// Next waits for an event. It may be called again after ctx's error, structures.ErrDecode or copycat.ErrNoQuorum.
// Other errors are final, such as [ErrCompacted] when the watcher has fallen behind a shard's history.
func (w *Watcher[T]) Next(ctx context.Context) (Event[T], error) {
	for {
		if err := cmp.Or(context.Cause(w.ctx), ctx.Err()); err != nil {
			return Event[T]{}, w.s.wrap("watch", err)
		}
		e, after, err := w.next(w.requireQuorum || copycat.IsQuorumRequired(ctx))
		if err != nil {
			return Event[T]{}, w.s.wrap("watch", err)
		}
		if e != nil {
			return w.event(e, after)
		}
		select {
		case <-w.wake:
		case <-w.ctx.Done():
		case <-ctx.Done():
		}
	}
}

func (w *Watcher[T]) event(e *pb.Event, after []uint64) (out Event[T], err error) {
	out = Event[T]{Type: EventType(e.Type), Cursor: newCursor(w.s.member.identityIn(w.s.member.state.Current()), after)}
	if out.Type == EventPut {
		out.Entry, err = w.s.entry(e.Entry)
	} else {
		out.Key, out.Revision = string(e.Entry.Key), e.Entry.Revision
	}
	return out, err
}

// Cursor resumes after everything that Next has returned. While Next waits, the cursor also advances past
// events outside the prefix, so it stays usable for longer than the last event's.
func (w *Watcher[T]) Cursor() Cursor {
	w.tails.mu.Lock()
	defer w.tails.mu.Unlock()
	return newCursor(w.s.member.identityIn(w.s.member.state.Current()), w.cursorLocked())
}

// Close ends the watcher. Next then returns structures.ErrClosed.
func (w *Watcher[T]) Close() {
	w.stop(structures.ErrClosed)
	w.tails.remove(&w.place)
}
