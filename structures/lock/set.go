package lock

import (
	"context"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/claims"
)

// Set is a handle on one fair reader-writer lock for every key, all in one Raft group. A free key takes no
// memory. A Set is safe for concurrent use, and its callers exclude each other too: no lock is reentrant.
type Set struct{ handle *handle }

// OpenSet opens the named lock set, and creates it if necessary. It needs feature level 2.
func OpenSet(ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Set, error) {
	h, err := open(ctx, cc, base.LockSet, name, opts)
	if err != nil {
		return nil, err
	}
	return &Set{h}, nil
}

// Lock waits for an exclusive hold of a key, as [Lock.Lock] does.
func (s *Set) Lock(ctx context.Context, key string) (*Hold, error) {
	return s.acquire(ctx, "lock", claims.Request{Key: key})
}

// TryLock is Lock, but returns ErrLocked instead of queueing. It still needs a quorum.
func (s *Set) TryLock(ctx context.Context, key string) (*Hold, error) {
	return s.acquire(ctx, "try lock", claims.Request{Key: key, Try: true})
}

// RLock waits for a hold that overlaps only with other shared holds of the key. It queues behind a
// waiting Lock, so readers do not starve writers. Release it with [Hold.Unlock].
func (s *Set) RLock(ctx context.Context, key string) (*Hold, error) {
	return s.acquire(ctx, "read lock", claims.Request{Key: key, Shared: true})
}

// TryRLock is RLock, but returns ErrLocked instead of queueing.
func (s *Set) TryRLock(ctx context.Context, key string) (*Hold, error) {
	return s.acquire(ctx, "try read lock", claims.Request{Key: key, Shared: true, Try: true})
}

func (s *Set) acquire(ctx context.Context, op string, r claims.Request) (*Hold, error) {
	if err := base.CheckKey("key", r.Key); err != nil {
		return nil, s.handle.list.Wrap(op, err)
	}
	return s.handle.acquire(ctx, op, r)
}

// Status reads the state of a key's lock, linearizably by default.
func (s *Set) Status(ctx context.Context, key string, level ...copycat.ReadLevel) (Status, error) {
	if err := base.CheckKey("key", key); err != nil {
		return Status{}, s.handle.list.Wrap("status", err)
	}
	return s.handle.status(ctx, key, level)
}

// Close ends this handle's holds, and fails its waiters with structures.ErrClosed.
func (s *Set) Close(ctx context.Context) error { return s.handle.list.Close(ctx) }
