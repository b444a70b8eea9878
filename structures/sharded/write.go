package sharded

import (
	"cmp"
	"context"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
)

// Result describes a successful write.
type Result struct {
	Shard    int
	Revision uint64 // the shard's after the write, and so that of each key that was put
	Existed  bool   // the last put or delete found its key
	Replayed bool   // an earlier attempt with the same idempotency key produced this result
}

// Put sets the key's value. Like every write, it has had no effect if it fails with an error that does not
// match structures.ErrOutcomeUnknown.
func (s *Store[T]) Put(ctx context.Context, key string, value T, opts ...WriteOption) (Result, error) {
	result, err := s.Batch().Put(key, value, opts...).commit(ctx, nil)
	return result, s.wrap("put", err)
}

// Delete removes the key. Deleting an absent key succeeds and changes nothing.
func (s *Store[T]) Delete(ctx context.Context, key string, opts ...WriteOption) (Result, error) {
	result, err := s.Batch().Delete(key, opts...).commit(ctx, nil)
	return result, s.wrap("delete", err)
}

// Batch collects writes that take effect together, in order, or not at all. Conditions refer to the state
// before the batch. All keys must share a {tag}, even if they are on one shard now, so that a batch that works
// today still works with more shards. A Batch is not safe for concurrent use.
type Batch[T any] struct {
	s     *Store[T]
	write pb.Write
	size  base.Budget
	err   error // the first invalid argument; later writes are not copied
}

// Batch returns an empty batch.
func (s *Store[T]) Batch() *Batch[T] { return &Batch[T]{s: s} }

// Put adds a put of a copy of value.
func (b *Batch[T]) Put(key string, value T, opts ...WriteOption) *Batch[T] {
	var data []byte
	if b.err == nil {
		data, b.err = b.s.values.Encode(value)
	}
	return b.add(key, kvpb.Write_PUT, data, opts)
}

// Delete adds the deletion of a key.
func (b *Batch[T]) Delete(key string, opts ...WriteOption) *Batch[T] {
	return b.add(key, kvpb.Write_DELETE, nil, opts)
}

// Require is [IfRevision] for a key that the batch need not write.
func (b *Batch[T]) Require(key string, revision uint64) *Batch[T] {
	if b.admits(key, 0) {
		b.write.Revisions = append(b.write.Revisions, &kvpb.KeyCondition{Key: []byte(key), Revision: revision})
	}
	return b
}

func (b *Batch[T]) add(key string, how kvpb.Write_Type, value []byte, opts []WriteOption) *Batch[T] {
	if b.admits(key, len(value)) {
		change := &kvpb.Write{Type: how, Key: []byte(key), Value: value}
		b.write.Writes, b.err = append(b.write.Writes, change), applyOptions(&b.write, change, opts)
	}
	return b
}

// admits reports whether the batch is still valid with another key and value.
func (b *Batch[T]) admits(key string, valueBytes int) bool {
	if b.err == nil {
		b.err = cmp.Or(base.CheckKey("key", key), b.size.Take("batch", len(key)+valueBytes))
	}
	return b.err == nil
}

func applyOptions(request *pb.Write, change *kvpb.Write, opts []WriteOption) error {
	for _, opt := range opts {
		if opt == nil {
			return base.ErrNilOption
		}
		if err := opt(request, change); err != nil {
			return err
		}
	}
	return nil
}

// Commit applies the batch, or reports its first invalid argument. The only valid option is [WithIdempotencyKey].
func (b *Batch[T]) Commit(ctx context.Context, opts ...WriteOption) (Result, error) {
	result, err := b.commit(ctx, opts)
	return result, b.s.wrap("batch", err)
}

func (b *Batch[T]) commit(ctx context.Context, opts []WriteOption) (Result, error) {
	w := b.write
	if err := cmp.Or(b.err, applyOptions(&w, nil, opts), base.CheckSize("batch", w.Size(), structures.MaxCommandBytes)); err != nil {
		return Result{}, err
	}
	point, ok := shard.WritePoint(&w)
	if !ok {
		return Result{}, unroutable(shard.Keys(&w))
	}
	if err := b.s.checkRewrites(ctx, &w, point); err != nil {
		return Result{}, err
	}
	if w.Token != 0 {
		w.Fingerprint = xxhash.Sum64(base.Encode(&w))
		w.Window = max(int64(b.s.window), 1) // not in the fingerprint, since a handle with another window may repeat the write
	}
	req := &pb.Request{Type: pb.Request_COMMAND, Command: &pb.Command{Write: &w}}
	resp, err := b.s.router.askOwner(ctx, req, point)
	if err != nil {
		return Result{}, err
	}
	return Result{Shard: int(req.Shard), Revision: resp.Revision, Existed: resp.Existed, Replayed: resp.Replayed}, nil
}

// unroutable explains why keys have no common point.
func unroutable(keys [][]byte) error {
	for _, key := range keys {
		if shardset.Tag(string(key)) != shardset.Tag(string(keys[0])) {
			return fmt.Errorf("keys %q and %q: %w", keys[0], key, ErrCrossShard)
		}
	}
	return fmt.Errorf("%w: empty batch", structures.ErrInvalid)
}
