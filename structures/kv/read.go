package kv

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Entry is a key with its value, which belongs to the caller. An entry that comes with
// structures.ErrDecode is complete except for Value.
type Entry[T any] struct {
	Key            string
	Value          T
	Revision       uint64            // of the last put
	CreateRevision uint64            // of the put that created the key
	Version        uint64            // the number of puts since then, that one included
	Expires        time.Time         // in log time; zero without a TTL
	Session        copycat.SessionID // zero unless put WithSession
	Lease          LeaseID           // zero unless put WithLease
}

// entry decodes a record. An absent record is ErrNotFound, unwrapped because misses are common.
func (m *Map[T]) entry(key string, record kvstate.Record) (e Entry[T], err error) {
	if record == kvstate.Absent {
		return e, ErrNotFound
	}
	r, value := record.Unpack()
	e = Entry[T]{Key: key, Revision: r.Revision, CreateRevision: r.Created, Version: r.Version, Session: r.Session, Lease: LeaseID(r.Lease)}
	if r.Expires != 0 {
		e.Expires = time.Unix(0, r.Expires)
	}
	if e.Value, err = m.values.DecodeString(value); err != nil {
		err = m.handle.Wrap(fmt.Sprintf("key %q", key), err)
	}
	return e, err
}

// Get returns the key's entry or [ErrNotFound]. The read satisfies all given levels, and is linearizable
// without one.
func (m *Map[T]) Get(ctx context.Context, key string, level ...copycat.ReadLevel) (Entry[T], error) {
	var r kvstate.Record
	err := base.CheckKey("key", key)
	if err == nil {
		err = m.handle.Sync(m.handle.Reading(ctx, level, base.Keys{Start: key, Single: true}), level)
	}
	if err == nil {
		err = m.handle.ViewContext(ctx, func() { r = m.state.Entries.Get(key) })
	}
	if err != nil {
		return Entry[T]{}, m.handle.Wrap("get", err)
	}
	return m.entry(key, r)
}

// Range takes a [View] when the loop starts and iterates over it, so the loop may write to the map.
// If there is no view, it yields only the error.
func (m *Map[T]) Range(ctx context.Context, span Span, level ...copycat.ReadLevel) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		v, err := m.View(m.handle.Reading(ctx, level, base.Keys{Start: span.Start, End: span.End}), level...)
		if err != nil {
			yield(Entry[T]{}, err)
			return
		}
		v.Range(span)(yield)
	}
}

// View is the map at one revision. It is immutable, safe for concurrent use and needs no closing. It blocks
// no writer, but keeps replaced entries in memory while it is referenced.
type View[T any] struct {
	m        *Map[T]
	entries  kvstate.Table
	revision uint64
}

// View captures the map without copying it. Levels are as for [Map.Get].
func (m *Map[T]) View(ctx context.Context, level ...copycat.ReadLevel) (*View[T], error) {
	v := &View[T]{m: m}
	err := m.handle.Sync(ctx, level)
	if err == nil {
		err = m.handle.Clone(ctx, func() { v.entries, v.revision = m.state.Entries.Clone(), m.state.Revision })
	}
	if err != nil {
		return nil, m.handle.Wrap("read", err)
	}
	return v, nil
}

// Revision returns the view's revision. A watch from Revision()+1 continues the view without a gap.
func (v *View[T]) Revision() uint64 { return v.revision }

// Len returns the number of keys.
func (v *View[T]) Len() int { return v.entries.Len() }

// Get returns the key's entry or [ErrNotFound].
func (v *View[T]) Get(key string) (Entry[T], error) {
	if err := base.CheckKey("key", key); err != nil {
		return Entry[T]{}, v.m.handle.Wrap("get", err)
	}
	return v.m.entry(key, v.entries.Get(key))
}

// Range iterates over span in key order. The only error is structures.ErrDecode, after which the loop
// may continue.
func (v *View[T]) Range(span Span) iter.Seq2[Entry[T], error] {
	return v.decode(v.entries.Ascend(kvstate.Span(span)))
}

// Backward is Range in descending order.
func (v *View[T]) Backward(span Span) iter.Seq2[Entry[T], error] {
	return v.decode(v.entries.Descend(kvstate.Span(span)))
}

func (v *View[T]) decode(records iter.Seq2[string, kvstate.Record]) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		records(func(key string, r kvstate.Record) bool { return yield(v.m.entry(key, r)) })
	}
}
