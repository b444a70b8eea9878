package kv

import (
	"cmp"
	"context"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Batch collects writes that take effect together, in order, or not at all. Commit reports the first
// invalid argument, or that the batch has outgrown structures.MaxCommandBytes, which [WithMaxValueBytes] can raise.
// Later writes are not copied. A Batch is not safe for concurrent use.
type Batch[T any] struct {
	m    *Map[T]
	cmd  kvpb.Command
	size base.Budget
	err  error
}

// Batch returns an empty batch.
func (m *Map[T]) Batch() *Batch[T] { return &Batch[T]{m: m, size: m.limit.Budget()} }

// Put adds a put of a copy of value.
func (b *Batch[T]) Put(key string, value T, opts ...PutOption) *Batch[T] {
	if b.err != nil {
		return b
	}
	return b.add(b.m.newPut(key, value, opts))
}

// Delete adds the deletion of a key.
func (b *Batch[T]) Delete(key string) *Batch[T] {
	if b.err != nil {
		return b
	}
	return b.add(newDelete(key))
}

// DeleteRange adds the deletion of all keys in span.
func (b *Batch[T]) DeleteRange(span Span) *Batch[T] {
	if b.err != nil {
		return b
	}
	return b.add(newDeleteRange(span))
}

// Require makes Commit return [ErrConflict] unless the key has this revision before the batch. Revision 0
// requires that the key does not exist. A put of the key then erases no field that T lacks: see [WithDiscardUnknown].
func (b *Batch[T]) Require(key string, revision uint64) *Batch[T] {
	if b.err != nil {
		return b
	}
	if b.err = cmp.Or(base.CheckKey("key", key), b.size.Take("command", len(key))); b.err == nil {
		b.cmd.Keys = append(b.cmd.Keys, &kvpb.KeyCondition{Key: []byte(key), Revision: revision})
	}
	return b
}

// Commit applies the batch and returns the map's revision after it.
func (b *Batch[T]) Commit(ctx context.Context) (uint64, error) {
	if b.err != nil {
		return 0, b.m.handle.Wrap("batch", b.err)
	}
	if err := b.m.checkConditional(ctx, &b.cmd); err != nil {
		return 0, b.m.handle.Wrap("batch", err)
	}
	out, err := b.m.commit(ctx, "batch", &b.cmd)
	return out.Revision, err
}

func (b *Batch[T]) add(w *kvpb.Write, err error) *Batch[T] {
	if b.err = cmp.Or(b.err, err); b.err == nil {
		b.cmd.Writes, b.err = append(b.cmd.Writes, w), b.size.Take("command", w.Size())
	}
	return b
}
