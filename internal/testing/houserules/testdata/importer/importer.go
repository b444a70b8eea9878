// Package importer uses CopyCat as a user's package does. TestImportersDoNotCompileTheEngine inspects its object code.
package importer

import (
	"context"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// Subscribe names the node, a subscription and an option.
func Subscribe(ctx context.Context, cc copycat.CopyCat, m copycat.StateMachine) (*copycat.Subscription, error) {
	return copycat.SubscribeWith(ctx, cc, copycat.NamedID("machine"), m, copycat.WithAllocation())
}

// Open names a ready-made structure.
func Open(ctx context.Context, cc copycat.CopyCat) (*kv.Map[int], error) {
	return kv.Open[int](ctx, cc, "map")
}
