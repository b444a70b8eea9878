package sharded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	pb "github.com/copycat-replication/copycat/structures/internal/shardedpb"
	"github.com/copycat-replication/copycat/structures/kv"
)

// EventType says how a key changed. See [kv.EventType].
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
	s      *Store[T]
	prefix []byte
	ctx    context.Context
	stop   context.CancelCauseFunc
	wake   signal

	requireQuorum bool // for every Next

	feeds     []*feed  // by shard
	sequences []uint64 // by shard: the last event delivered or skipped
	turn      int      // the shard to look at first
}

// feed holds the events that have been fetched from one shard.
type feed struct {
	fetched  chan *pb.Response
	current  *pb.Response          // what is left of it
	noQuorum atomic.Pointer[error] // why the last request failed, or nil
}

// Watch starts a watcher after a cursor, or at the present if from is empty. It needs every shard to start.
// Later, an unavailable shard only delays events. ctx bounds only this call: close the watcher when done.
// copycat.RequireQuorum on ctx also applies to each Next.
func (s *Store[T]) Watch(ctx context.Context, prefix string, from Cursor) (*Watcher[T], error) {
	if err := cmp.Or(checkPrefix(prefix), checkConsistent(s.member.state.Current())); err != nil {
		return nil, s.wrap("watch", err)
	}
	sequences, err := from.resolve(ctx, s.router)
	if err != nil {
		return nil, s.wrap("watch", err)
	}
	w := &Watcher[T]{s: s, prefix: []byte(prefix), wake: newSignal(), requireQuorum: copycat.IsQuorumRequired(ctx)}
	w.ctx, w.stop = context.WithCancelCause(s.ctx)
	for _, sequence := range sequences {
		w.addShard(sequence)
	}
	return w, nil
}

func (w *Watcher[T]) addShard(after uint64) {
	index, f := uint32(len(w.feeds)), &feed{fetched: make(chan *pb.Response, 1)}
	w.feeds, w.sequences = append(w.feeds, f), append(w.sequences, after)
	go func() { w.stop(w.fetch(index, after, f)) }()
}

// fetch reads ahead in one shard until the watcher or the store stops.
func (w *Watcher[T]) fetch(index uint32, after uint64, f *feed) error {
	for ctx := copycat.RequireQuorum(w.ctx); ; {
		var resp *pb.Response
		known, err := w.s.heads[index].await(ctx, w.s.router, index, after)
		if known {
			resp, err = w.s.router.ask(ctx, &pb.Request{Type: pb.Request_EVENTS, Shard: index, Key: w.prefix, Sequence: after})
		}
		if errors.Is(err, copycat.ErrNoQuorum) {
			f.noQuorum.Store(&err)
			w.wake.notify()
			pause(ctx, tick)
			continue
		}
		if err != nil {
			return fmt.Errorf("shard %d: %w", index, err)
		}
		if f.noQuorum.Store(nil); !known {
			continue
		}
		after = resp.Head.GetSequence()
		select {
		case f.fetched <- resp:
			w.wake.notify()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// quorumError returns an error if a shard has no quorum.
func (w *Watcher[T]) quorumError() error {
	for _, f := range w.feeds {
		if err := f.noQuorum.Load(); err != nil {
			return *err
		}
	}
	return nil
}

// Next waits for an event. It may be called again after ctx's error, structures.ErrDecode or copycat.ErrNoQuorum.
// Other errors are final, such as [ErrCompacted] when the watcher has fallen behind a shard's history.
func (w *Watcher[T]) Next(ctx context.Context) (Event[T], error) {
	for {
		if err := cmp.Or(context.Cause(w.ctx), ctx.Err()); err != nil {
			return Event[T]{}, w.s.wrap("watch", err)
		}
		if w.requireQuorum || copycat.IsQuorumRequired(ctx) { // first, since busy shards must not hide a silent one
			if err := w.quorumError(); err != nil {
				return Event[T]{}, w.s.wrap("watch", err)
			}
		}
		for range w.feeds {
			w.turn = (w.turn + 1) % len(w.feeds)
			if e := w.take(w.turn); e != nil {
				return w.event(e)
			}
		}
		select {
		case <-w.wake:
		case <-w.ctx.Done():
		case <-ctx.Done():
		}
	}
}

// take returns a shard's next change, or nil if none is ready.
func (w *Watcher[T]) take(index int) *pb.Event {
	f := w.feeds[index]
	if f.current == nil {
		select {
		case f.current = <-f.fetched:
		default:
			return nil
		}
		for len(w.feeds) < int(min(f.current.Head.GetShards(), MaxShards)) {
			w.addShard(0)
			w.wake.notify() // the round in progress may now skip a shard
		}
	}
	for len(f.current.Events) > 0 {
		e := f.current.Events[0]
		w.advance(index, e.Sequence-1)
		if a := e.Arrival; a != nil && a.Source < uint32(index) && w.sequences[a.Source] < a.Sequence {
			return nil // the source still has earlier events of the keys that arrived
		}
		w.advance(index, e.Sequence)
		if f.current.Events = f.current.Events[1:]; e.Entry != nil {
			return e
		}
	}
	w.advance(index, f.current.Head.GetSequence())
	f.current = nil
	w.wake.notify() // the next response may be waiting
	return nil
}

// advance makes Next look at all shards again, since one may be waiting for this one.
func (w *Watcher[T]) advance(index int, to uint64) {
	if to > w.sequences[index] {
		w.sequences[index] = to
		w.wake.notify()
	}
}

func (w *Watcher[T]) event(e *pb.Event) (out Event[T], err error) {
	out = Event[T]{Type: EventType(e.Type), Cursor: w.Cursor()}
	if out.Type == EventPut {
		out.Entry, err = w.s.entry(e.Entry)
	} else {
		out.Key, out.Revision = string(e.Entry.Key), e.Entry.Revision
	}
	return out, err
}

// Cursor resumes after everything that Next has returned. While Next waits, the cursor also advances past
// events outside the prefix, so it stays usable for longer than the last event's.
func (w *Watcher[T]) Cursor() Cursor { return newCursor(w.s.member.state.Current().Store, w.sequences) }

// Close ends the watcher. Next then returns structures.ErrClosed.
func (w *Watcher[T]) Close() { w.stop(structures.ErrClosed) }
