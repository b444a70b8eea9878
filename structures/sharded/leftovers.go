package sharded

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
)

// A restore creates the shards first and the shard map last. If it ends in between, the store looks new.

// refuseBeforeCreation keeps Open from creating a shard map over the shards of an unfinished restore. The name then stays
// free for that restore, or for the next one. It refuses only on evidence, because an existing store opens without the catalog.
func (m *member) refuseBeforeCreation(ctx context.Context, cc copycat.CopyCat) error {
	store := copycat.NamedID(m.name)
	n, _ := node.Of(plainNode(cc)) // a wrapper cannot create a store
	if n == nil {
		return nil
	}
	if _, isHere := cc.DataStructureStatus(store); isHere || len(n.Peers().Holders(*store)) > 0 {
		return nil
	}
	brief, cancel := context.WithTimeout(ctx, mapPatience)
	defer cancel()
	if _, err := n.Catalog().Locate(brief, *store); errors.Is(err, copycat.ErrUnknownStructure) {
		if left, _ := n.Groups().Leftovers(ctx, m.name, m.shards); len(left) > 0 { // refuseLeftovers reports a lasting error
			return fmt.Errorf("%w: %w: repeat the restore, or delete the shards %q to start empty", err, ErrPartlyRestored, left)
		}
	}
	return nil
}

// refuseLeftovers is the deciding check. It runs once all shards of a new store exist, so that no restore can add one.
func (m *member) refuseLeftovers(ctx context.Context, n *node.Node) error {
	left, err := n.Groups().Leftovers(ctx, m.name, m.shards)
	if err == nil && len(left) == 0 {
		return nil
	}
	// Another server may have created the store meanwhile, and written to it.
	if err := m.handle.Sync(ctx, nil); err != nil || m.state.Current().Initial != 0 {
		return mapError(err)
	}
	if err != nil {
		return fmt.Errorf("look for the shards of an unfinished restore: %w", err)
	}
	return fmt.Errorf("%w: it has left the shards %q: delete the store, and repeat the restore", ErrPartlyRestored, left)
}
