package shardset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// RefuseShard returns an error if a structure is a shard, unless its store is certainly gone. name is the
// structure's name, or empty.
func (c Cluster) RefuseShard(ctx context.Context, structure id.Structure, name string) error {
	all, err := c.Catalog.List(ctx)
	found := Among(all, []id.Structure{structure})
	if err != nil || len(found) == 0 {
		return err
	}
	name = cmp.Or(NameOf(structure, []string{name}), found[0].Label.Name)
	if name != "" {
		if !strings.Contains(name, "/shard/") {
			return nil
		}
		all = Among(all, []id.Structure{parent(name)})
	}
	switch g, err := c.Scan(ctx, found[0], DepthMap); {
	case err != nil && ctx.Err() != nil:
		return errors.Join(ctx.Err(), err)
	case errors.Is(err, api.ErrDeleted):
		return nil
	case err == nil && g.Kind == KindShard:
	case name == "", err == nil && g.Kind != KindEmpty: // only its name shows that an empty or unreadable group is a shard
		return nil
	}
	return c.refuseOwned(ctx, structure, all)
}

// refuseOwned returns an error if one of the candidates may be the store of a shard.
func (c Cluster) refuseOwned(ctx context.Context, shard id.Structure, candidates []catalog.Record) error {
	groups, err := c.WithPatience(surveyPatience).Survey(ctx, candidates, DepthMap)
	if err != nil {
		return fmt.Errorf("this is one shard of a sharded store, which may still exist: %w", err)
	}
	names := namesOf(candidates)
	for _, g := range groups {
		if g.Kind != KindMap {
			continue
		}
		if s := NewStore(g, names); s.Name == "" || slices.Contains(ShardIDs(s.Name), shard) {
			return s.Wrap(errors.New("this may be one of its shards: drop the store"))
		}
	}
	return nil
}
