package sharded

import (
	"context"
	"fmt"
	"math"
	"slices"

	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// Compact erases the values that were deleted or overwritten, or that expired, before the call. It is
// [kv.Map.Compact] at the present revision of every shard, with the same errors and the same remaining copies.
// It first waits until no shard is being added. Afterwards, Watch fails with [ErrCompacted] for a cursor that has
// not passed every event before the call. A repetition needs new snapshots only if the store has changed.
func (s *Store[T]) Compact(ctx context.Context) error {
	err := trimShards(ctx, s.router)
	if err == nil {
		err = s.member.handle.DropOlderCopies(ctx)
	}
	return s.wrap("compact", err)
}

// trimShards drops the history of all shards. It waits out a move, because a source keeps its frozen segment for a
// while after the destination has begun to accept deletions of those keys.
func trimShards(ctx context.Context, rt *router) error {
	for {
		if err := checkConsistent(rt.shardMap.Current()); err != nil {
			return err
		}
		shards := rt.settled()
		heads, err := askHeads(ctx, rt, shards)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(heads, func(h *pb.Head) bool { return h.Shards != shards }) {
			if slices.ContainsFunc(heads, hasHistory) { // else a commit would only need other snapshots than the last call's
				_, err = rt.askAll(ctx, pb.Request{Type: pb.Request_COMMAND, Command: &pb.Command{TrimThrough: math.MaxUint64}}, shards)
			}
			return err
		}
		if pace.Sleep(ctx, tick) != nil {
			return fmt.Errorf("keys are still moving to a new shard: %w", ctx.Err())
		}
	}
}

func hasHistory(h *pb.Head) bool { return h.Compacted < h.Sequence }
