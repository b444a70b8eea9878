package sharded

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
)

// identifyStore hashes the cluster and the creation of the shard map. Every restore changes one of them.
func (m *member) identifyStore(ctx context.Context, cc copycat.CopyCat) error {
	for ; ctx.Err() == nil; _ = pace.Sleep(ctx, 10*time.Millisecond) {
		if err := m.handle.Err(); err != nil {
			return err
		}
		if m.handle.Subscription().Position().IsZero() { // the subscription has no replica yet
			continue
		}
		if status, ok := cc.DataStructureStatus(copycat.NamedID(m.name)); ok {
			m.store = identityOf(m.name, identify(cc).ClusterID, status.Incarnation.Birth)
			m.rebuilds.note(mapSlot, status.Incarnation)
			return nil
		}
	}
	return mapError(ctx.Err())
}

func identityOf(name, cluster string, birth uint64) uint64 {
	return uint64(base.Hash(name, []byte(cluster), birth))
}

// unaudited reports whether the store was restored or a group of it rebuilt, and no server has compared the shards since.
func (m *member) unaudited(current *pb.Map) bool {
	return current.Store != m.store || m.rebuilds.anyNew(current)
}

// audit makes the map agree with the shards. No segment starts to move until one server's audit is committed.
func (m *member) audit(ctx context.Context, rt *router) error {
	for m.unaudited(m.state.Current()) {
		err := m.update(ctx, func(next *pb.Map) error {
			if !m.unaudited(next) {
				return nil
			}
			if begun := m.beginAudit(next); begun {
				return nil
			}
			return m.auditShards(ctx, rt, next)
		})
		if err != nil {
			return fmt.Errorf("check the restored or rebuilt shards: %w", err)
		}
	}
	return nil
}

// auditShards edits the map by one step of the audit.
func (m *member) auditShards(ctx context.Context, rt *router, next *pb.Map) error {
	listed := uint32(len(next.Shards))
	heads, err := askHeads(ctx, rt, listed)
	if err != nil {
		return err
	}
	reach := listed
	for _, head := range heads {
		reach = max(reach, min(head.GetShards(), MaxShards))
	}
	if reach > listed { // the map was copied before these shards were added, so nobody serves them yet
		next.Settled, next.Target = max(next.Settled, reach-1), max(next.Target, reach)
		for len(next.Shards) < int(reach) {
			next.Shards = append(next.Shards, &pb.Assignment{})
		}
		return nil
	}
	if shard.Audit(heads, next.Initial) != nil {
		// A segment may have been in flight, and then the heads are of different moments. Two equal readings are of one.
		again, err := askHeads(ctx, rt, listed)
		if err != nil || !slices.EqualFunc(heads, again, shard.SameMoves) {
			return err
		}
	}
	if steps := shard.Reconcile(heads, next.Initial); len(steps) > 0 {
		// The heads may be of different moments if another server has finished its audit meanwhile.
		if err := m.handle.Sync(ctx, nil); err != nil || !m.unaudited(m.state.Current()) {
			return mapError(err)
		}
		for _, step := range steps {
			if _, err := rt.ask(ctx, &pb.Request{Type: pb.Request_COMMAND, Shard: step.Shard, Command: step.Command}); err != nil {
				return err
			}
		}
		return nil
	}
	for i, head := range heads {
		next.Shards[i].Split = false
		next.Settled = max(next.Initial, min(next.Settled, head.GetProgress().GetLayout()))
	}
	next.Shards = next.Shards[:min(len(next.Shards), int(next.Settled)+1)]
	next.Store, next.Inconsistent = m.store, shard.Audit(heads, next.Initial)
	return nil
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
	placement, err := h.placementOf(ctx, index)
	if err != nil {
		return err
	}
	return h.cc.CreateDataStructure(ctx, copycat.NamedID(shardset.ShardName(h.member.prefix(), index)), placement...)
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
