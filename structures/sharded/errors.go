package sharded

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/kv"
)

var (
	// ErrNotFound means that the key does not exist.
	ErrNotFound = kv.ErrNotFound
	// ErrConflict means that a condition did not hold. Nothing changed.
	ErrConflict = kv.ErrConflict
	// ErrCompacted means that a watch needs events that a shard no longer retains, or has seen
	// events that a shard's recovery has lost.
	ErrCompacted = kv.ErrCompacted
	// ErrCrossShard means that the keys of a batch do not share a tag. Nothing changed.
	ErrCrossShard = errors.New("a batch must stay within one shard: give all its keys the same {tag}")
	// ErrIdempotencyKeyReused means that the idempotency key belongs to a different request. Nothing changed.
	ErrIdempotencyKeyReused = errors.New("idempotency key was used for a different request")
	// ErrFull means that a shard remembers too many idempotency keys to take a new one. Nothing changed. Retry later.
	ErrFull = structures.ErrFull
	// ErrBadCursor means that a cursor is corrupt or comes from another store.
	ErrBadCursor = errors.New("invalid cursor")
	// ErrUnavailable means that a shard or the shard map did not answer. A write may have happened only if
	// the error also matches structures.ErrOutcomeUnknown.
	ErrUnavailable = errors.New("unavailable")
	// ErrInconsistent means that the store lacks keys that were moving: it was restored from an incomplete
	// backup, or recovered or promoted from copies that were behind. It is permanent, and nothing changed.
	ErrInconsistent = errors.New("the store has lost keys that were moving between shards, in a restore, recovery or promotion")
	// ErrPartlyRestored means that Open has found some shards of a restore that has failed or is still running.
	// It creates no store from them. Repeat the restore, or wait for it.
	ErrPartlyRestored = errors.New("a restore of the store has not finished")
)

// errBeyondHistory is ErrCompacted with its remedy.
var errBeyondHistory = fmt.Errorf("%w; WithHistory sets how much history a new store retains", ErrCompacted)

// refusal returns the error that a final response stands for, or nil.
func refusal(r *pb.Response) error {
	switch r.Code {
	case pb.Code_OK:
		return nil
	case pb.Code_CONFLICT:
		return ErrConflict
	case pb.Code_TOKEN_REUSED:
		return ErrIdempotencyKeyReused
	case pb.Code_FULL:
		return fmt.Errorf("%w: the shard remembers %d idempotency keys; retry later, add shards, or shorten WithDeduplicationWindow", ErrFull, base.MaxRememberedKeys)
	case pb.Code_COMPACTED:
		return errBeyondHistory
	case pb.Code_TOO_LARGE:
		return fmt.Errorf("%w: %s", structures.ErrTooLarge, r.Detail)
	}
	return fmt.Errorf("%w: the shard answered %v", structures.ErrInvalid, r.Code)
}

// failure turns a replica's error into a response.
func failure(err error) *pb.Response {
	code := pb.Code_UNAVAILABLE
	switch {
	case errors.Is(err, structures.ErrOutcomeUnknown):
		code = pb.Code_OUTCOME_UNKNOWN
	case errors.Is(err, structures.ErrTooLarge):
		code = pb.Code_TOO_LARGE
	}
	return &pb.Response{Code: code, Detail: err.Error(), NoQuorum: errors.Is(err, copycat.ErrNoQuorum), DiskFull: errors.Is(err, copycat.ErrDiskFull)}
}
