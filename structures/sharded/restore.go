package sharded

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
	pb "github.com/copycat-replication/copycat/structures/internal/shardedpb"
)

// storeIdentity hashes the cluster and the creation of the shard map. Every restore changes one of them.
func storeIdentity(ctx context.Context, cc copycat.CopyCat, name string, h *base.Handle[bool]) (uint64, error) {
	for ; ctx.Err() == nil; pause(ctx, 10*time.Millisecond) {
		if err := h.Err(); err != nil {
			return 0, err
		}
		if h.Subscription().Position().IsZero() { // the subscription has no replica yet
			continue
		}
		if status, ok := cc.DataStructureStatus(copycat.NamedID(name)); ok {
			return uint64(base.Hash(name, []byte(cc.Status().ClusterID), status.Incarnation.Birth)), nil
		}
	}
	return 0, mapError(ctx.Err())
}

// unaudited reports whether the map comes from a backup, and no server has compared the shards since.
func (m *member) unaudited(current *pb.Map) bool { return current.Store != m.store }

// audit makes a restored map agree with the shards. No keys move until one server's audit is committed,
// so that one has read all heads in the same state.
func (m *member) audit(ctx context.Context, rt *router) error {
	if !m.unaudited(m.state.Current()) {
		return nil
	}
	return m.update(ctx, func(next *pb.Map) error {
		if !m.unaudited(next) {
			return nil
		}
		heads, err := askHeads(ctx, rt, uint32(len(next.Shards)))
		if err != nil {
			return fmt.Errorf("check the restored shards: %w", err)
		}
		for i, head := range heads {
			next.Shards[i].Split = false
			next.Settled = max(next.Initial, min(next.Settled, head.GetProgress().GetLayout()))
			next.Target = max(next.Target, min(head.GetShards(), MaxShards))
		}
		next.Shards = next.Shards[:min(len(next.Shards), int(next.Settled)+1)]
		next.Store, next.Inconsistent = m.store, shard.Audit(heads, next.Initial)
		return nil
	})
}

// recreate reuses the name of an added shard that was deleted, as happens when a store is rolled back to a
// backup with fewer shards. It does nothing if an empty shard would hide a loss of keys.
func (h *host) recreate(ctx context.Context, index uint32, rt *router) error {
	current := h.member.state.Current()
	if index < current.Initial {
		return nil
	}
	if !h.member.unaudited(current) && checkConsistent(current) == nil { // otherwise the audit reports the loss
		sources, err := askHeads(ctx, rt, index)
		if err != nil || shard.Audit(sources, current.Initial) != nil {
			return err
		}
	}
	return h.cc.CreateDataStructure(ctx, copycat.NamedID(shardName(h.name, index)), h.placement...)
}

func askHeads(ctx context.Context, rt *router, n uint32) (heads []*pb.Head, err error) {
	responses, err := rt.askAll(ctx, pb.Request{Type: pb.Request_HEAD}, n)
	for _, resp := range responses {
		heads = append(heads, resp.GetHead())
	}
	return heads, err
}

// checkConsistent is for operations that need all keys.
func checkConsistent(current *pb.Map) error {
	if len(current.Inconsistent) > 0 {
		return ErrInconsistent
	}
	return nil
}
