package raftgroup

import (
	"context"

	"github.com/copycat-replication/copycat/raftgroup/internal/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// FeatureLevel is the highest feature level that this build supports. See Config.FeatureLevel.
const FeatureLevel = uint32(grouplog.MaxLevel)

// ErrUpgradeRequired means that a feature needs a newer CopyCat on some nodes.
var ErrUpgradeRequired = api.ErrUpgradeRequired

// UpgradeError is ErrUpgradeRequired with the nodes that block the feature.
type UpgradeError = api.UpgradeError

// AwaitLevel waits until the group has the feature level that the subscription needs. If a member is too
// old, the subscription ends with an *UpgradeError.
func (s *Subscription) AwaitLevel(ctx context.Context) error { return s.inner().AwaitLevel(ctx) }
