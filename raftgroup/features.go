package raftgroup

import (
	"context"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// FeatureLevel is the highest feature level that this build supports. See Config.FeatureLevel.
const FeatureLevel = uint32(grouplog.MaxLevel)

// AwaitLevel waits until the group has the feature level that the subscription needs.
func (s *Subscription) AwaitLevel(ctx context.Context) error {
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	return s.named(s.inner().AwaitLevel(ctx))
}

// RequireFeatureLevel raises the structure to a feature level, permanently, unless it has it already.
// From then on only nodes that support the level can hold a replica or subscribe. If a member of the
// structure is too old, the error is an *UpgradeError and the subscription continues. Without a quorum
// it waits until ctx ends.
func (s *Subscription) RequireFeatureLevel(ctx context.Context, level uint32) error {
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	return s.named(s.inner().RequireLevel(ctx, grouplog.Level(level)))
}

// AvailableFeatureLevel returns the structure's feature level, or the highest one that all live nodes of
// the cluster support if that is greater. Raising the structure to it locks out no running node.
func (s *Subscription) AvailableFeatureLevel() uint32 { return uint32(s.inner().AvailableLevel()) }
