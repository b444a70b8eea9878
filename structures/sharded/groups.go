package sharded

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
)

// createShards gives a new store empty shards, in place of those that an earlier one of its name has left.
func (m *member) createShards(ctx context.Context, cc copycat.CopyCat, placement []copycat.AllocationOption) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	// In a stale copy of the map an old store looks new, and a shard that it has lost must not return empty.
	if err := m.handle.Sync(ctx, nil); err != nil || m.state.Current().Initial != 0 {
		return mapError(err)
	}
	m.creating = true
	if err := n.Groups().DeleteStale(ctx, *copycat.NamedID(m.name), m.name); err != nil {
		return err
	}
	creating, creation := errgroup.WithContext(ctx)
	creating.SetLimit(shardset.Parallel)
	for index := range m.shards {
		creating.Go(func() error {
			if err := cc.CreateDataStructure(creation, copycat.NamedID(shardset.ShardName(m.name, index)), placement...); !errors.Is(err, copycat.ErrExists) {
				return err
			}
			return nil
		})
	}
	if err := creating.Wait(); err != nil {
		return err
	}
	return m.refuseLeftovers(ctx, n)
}

// awaitName gives this server time to record the name of a store whose map was stored at feature level 1, without one.
func (m *member) awaitName(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, mapPatience)
	defer cancel()
	_ = m.await(ctx, func(current *pb.Map) bool { return current.Name != "" }) // a restart needs no quorum
}

// placementOf returns the options for creating a shard. One that is being added gets those of the first
// shard, since the store may have been altered.
func (h *host) placementOf(ctx context.Context, index uint32) ([]copycat.AllocationOption, error) {
	current, prefix := h.member.state.Current(), h.member.prefix()
	status, local := h.cc.DataStructureStatus(copycat.NamedID(shardset.ShardName(prefix, index)))
	if index < current.Settled || int(index) >= len(current.Shards) || len(current.Shards[index].Serving) > 0 || local && !status.Deleted {
		return h.placement, nil
	}
	n, err := node.Of(h.cc)
	if err != nil {
		return nil, err
	}
	o, err := n.Groups().Options(ctx, shardset.ShardID(prefix, 0))
	placement := []copycat.AllocationOption{
		copycat.WithVoters(int(o.Voters)), copycat.WithLearnersPerDataCenter(int(o.LearnersPerDataCenter)),
		copycat.WithPinnedDataCenters(o.PinnedDataCenters...), copycat.WithPreferredDataCenter(o.PreferredDataCenter),
		copycat.WithVoterDataCenters(o.VoterDataCenters...), copycat.WithReadDelay(o.ReadDelay),
	}
	if o.DataCenters > 0 {
		placement = append(placement, copycat.WithDataCenterReplicas(int(o.DataCenters)))
	}
	return placement, err
}

// identify returns the part of a node's status that names it. The whole status lists every structure.
func identify(cc copycat.CopyCat) copycat.Status {
	n, err := node.Of(cc)
	if err != nil { // a wrapper
		return cc.Status()
	}
	self := n.Self()
	return copycat.Status{NodeID: self.NodeID, NodeName: self.Name, ClusterID: self.ClusterID, DataCenter: self.DataCenter}
}
