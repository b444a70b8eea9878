package shardset

import (
	"context"
	"errors"
	"slices"

	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
)

// Leftovers returns the names of the restored shards that would give a new store of n shards only a part of a backup's keys.
// It returns none if the restored shards hold no data, or are exactly the n shards of a store that never grew.
// A restore creates shard 0 last, so the shards of an interrupted one do not pass for those of a smaller store.
func (c Cluster) Leftovers(ctx context.Context, store string, n uint32) (names []string, _ error) {
	all, err := c.Catalog.List(ctx)
	if err != nil {
		return nil, err
	}
	ids := ShardIDs(store)
	restored := slices.DeleteFunc(Among(all, ids), func(r catalog.Record) bool { return !MayBeRestored(r) })
	groups, err := c.WithPatience(surveyPatience).Survey(ctx, restored, DepthAll)
	if errors.Is(err, fault.ErrNoQuorum) { // the restoring node may have died with the only replica
		for _, r := range restored {
			names = append(names, ShardName(store, uint32(slices.Index(ids, r.Structure))))
		}
		return names, nil
	}
	if err != nil {
		return nil, err
	}
	complete := len(groups) == int(n)
	for _, g := range groups {
		index := uint32(slices.Index(ids, g.ID))
		hasOtherLayout := g.shard.reach() > n || len(g.shard.received) > 0
		complete = complete && index < n && !hasOtherLayout
		if g.Kind == KindShard {
			names = append(names, ShardName(store, index))
		}
	}
	if complete {
		return nil, nil
	}
	return names, nil
}

// MayBeRestored reports whether a structure may have begun with data, so that an empty one is no substitute.
// A restore or an undo has one first voter, so a structure with more began empty whatever release has created it.
func MayBeRestored(record catalog.Record) bool { return !record.BeganEmpty && len(record.Members) <= 1 }
