package kv

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Result describes a successful write to one key.
type Result[T any] struct {
	// Revision is the map's revision after the write.
	Revision uint64

	m        *Map[T]
	key      string
	previous kvstate.Record
}

// Previous returns the entry that the write replaced or deleted, or [ErrNotFound]. It decodes on demand,
// so an undecodable old value never fails a write.
func (r Result[T]) Previous() (Entry[T], error) { return r.m.entry(r.key, r.previous) }

// Put sets the key's value.
func (m *Map[T]) Put(ctx context.Context, key string, value T, opts ...PutOption) (Result[T], error) {
	return m.put(ctx, "put", key, value, opts)
}

// CompareAndSwap is Put if the key has the given revision, and [ErrConflict] otherwise. Revision 0 requires
// that the key does not exist. It erases no field that T lacks: see [WithDiscardUnknown].
func (m *Map[T]) CompareAndSwap(ctx context.Context, key string, revision uint64, value T, opts ...PutOption) (Result[T], error) {
	return m.put(ctx, "compare and swap", key, value, opts, &kvpb.KeyCondition{Revision: revision})
}

// singlePut is the command of one put. It is reused, since a proposal keeps only its encoding.
type singlePut struct {
	cmd    kvpb.Command
	write  kvpb.Write
	writes [1]*kvpb.Write
}

var singlePuts = sync.Pool{New: func() any { return new(singlePut) }}

// put gives its key to the conditions.
func (m *Map[T]) put(ctx context.Context, op, key string, value T, opts []PutOption, conditions ...*kvpb.KeyCondition) (Result[T], error) {
	p := singlePuts.Get().(*singlePut)
	defer func() {
		*p = singlePut{write: kvpb.Write{Key: p.write.Key[:0]}}
		singlePuts.Put(p)
	}()
	if err := fillPut(&p.write, key, value, m.values.Lend, opts); err != nil {
		return Result[T]{}, m.handle.Wrap(op, err)
	}
	for _, c := range conditions {
		c.Key = p.write.Key
	}
	p.writes[0], p.cmd = &p.write, kvpb.Command{Writes: p.writes[:], Keys: conditions}
	if err := m.checkConditional(ctx, &p.cmd); err != nil {
		return Result[T]{}, m.handle.Wrap(op, err)
	}
	return m.commitKey(ctx, op, key, &p.cmd)
}

// Delete removes the key. Deleting an absent key succeeds and changes nothing.
func (m *Map[T]) Delete(ctx context.Context, key string) (Result[T], error) {
	w, err := newDelete(key)
	if err != nil {
		return Result[T]{}, m.handle.Wrap("delete", err)
	}
	return m.write(ctx, "delete", key, w)
}

// CompareAndDelete is Delete if the key has the given revision, and [ErrConflict] otherwise.
func (m *Map[T]) CompareAndDelete(ctx context.Context, key string, revision uint64) (Result[T], error) {
	w, err := newDelete(key)
	if err != nil {
		return Result[T]{}, m.handle.Wrap("compare and delete", err)
	}
	return m.write(ctx, "compare and delete", key, w, &kvpb.KeyCondition{Key: w.Key, Revision: revision})
}

// Renew makes the key expire ttl from now, or returns [ErrNotFound]. The key keeps its value and revision,
// and watches see no event.
func (m *Map[T]) Renew(ctx context.Context, key string, ttl time.Duration) error {
	if err := cmp.Or(base.CheckKey("key", key), checkTTL(ttl)); err != nil {
		return m.handle.Wrap("renew", err)
	}
	_, err := m.write(ctx, "renew", key, &kvpb.Write{Type: kvpb.Write_RENEW, Key: []byte(key), Ttl: int64(ttl)})
	return err
}

// DeleteRange removes all keys in span atomically and returns their number.
func (m *Map[T]) DeleteRange(ctx context.Context, span Span) (int, error) {
	w, err := newDeleteRange(span)
	if err != nil {
		return 0, m.handle.Wrap("delete range", err)
	}
	out, err := m.commit(ctx, "delete range", &kvpb.Command{Writes: []*kvpb.Write{w}})
	return out.Deleted, err
}

func (m *Map[T]) write(ctx context.Context, op, key string, w *kvpb.Write, conditions ...*kvpb.KeyCondition) (Result[T], error) {
	return m.commitKey(ctx, op, key, &kvpb.Command{Writes: []*kvpb.Write{w}, Keys: conditions})
}

func (m *Map[T]) commitKey(ctx context.Context, op, key string, cmd *kvpb.Command) (Result[T], error) {
	out, err := m.commit(ctx, op, cmd)
	if err != nil {
		return Result[T]{}, err
	}
	return Result[T]{Revision: out.Revision, m: m, key: key, previous: out.Previous}, nil
}

func (m *Map[T]) newPut(key string, value T, opts []PutOption) (*kvpb.Write, error) {
	w := &kvpb.Write{}
	return w, fillPut(w, key, value, m.values.Encode, opts)
}

func fillPut[T any](w *kvpb.Write, key string, value T, encode func(T) ([]byte, error), opts []PutOption) (err error) {
	if err := base.CheckKey("key", key); err != nil {
		return err
	}
	if w.Value, err = encode(value); err != nil {
		return err
	}
	w.Key = append(w.Key, key...)
	for _, opt := range opts {
		if opt == nil {
			return base.ErrNilOption
		}
		if err := opt(w); err != nil {
			return err
		}
	}
	return nil
}

func newDelete(key string) (*kvpb.Write, error) {
	if err := base.CheckKey("key", key); err != nil {
		return nil, err
	}
	return &kvpb.Write{Type: kvpb.Write_DELETE, Key: []byte(key)}, nil
}

func newDeleteRange(span Span) (*kvpb.Write, error) {
	if err := base.CheckSize("command", len(span.Start)+len(span.End), structures.MaxCommandBytes); err != nil {
		return nil, err
	}
	return &kvpb.Write{Type: kvpb.Write_DELETE_RANGE, Key: []byte(span.Start), End: []byte(span.End)}, nil
}
