package shardset

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// storeOf returns nil unless a record is that of a shard map. A structure that no replica can read counts
// as none, so that it can still be deleted. name may be the structure's name.
func (c Cluster) storeOf(ctx context.Context, r catalog.Record, name string) (*Store, error) {
	switch g, err := c.Scan(ctx, r, DepthMap); {
	case err != nil && ctx.Err() != nil:
		return nil, errors.Join(ctx.Err(), err)
	case err != nil || g.Kind != KindMap:
		return nil, nil
	default:
		return NewStore(g, []string{name, r.Label.Name}), nil
	}
}

// namesOf returns the names in the labels of records. They can be trusted, since a name must yield the ID.
func namesOf(records []catalog.Record) (names []string) {
	for _, r := range records {
		if r.Label.Name != "" {
			names = append(names, r.Label.Name)
		}
	}
	return names
}

// forShards calls f for the first shard of a store, and then for the others. A store that is growing copies
// the first shard's options, and re-creates no shard once the first is deleted.
func (c Cluster) forShards(ctx context.Context, s *Store, f func(context.Context, catalog.Record) error) error {
	all, err := c.Catalog.List(ctx)
	if err != nil {
		return err
	}
	shards, err := c.WithPatience(surveyPatience).Shards(ctx, s, all, namesOf(all))
	if err != nil || len(shards) == 0 {
		return err
	}
	if err = f(ctx, shards[0]); err == nil {
		err = each(ctx, shards[1:], func(ctx context.Context, i int) error { return f(ctx, shards[1+i]) })
	}
	if err != nil {
		return s.Wrap(err)
	}
	return nil
}

// Delete deletes a structure. A store's map goes last, so that a repeated call finds the remaining shards.
// name is the structure's name, or empty.
func (c Cluster) Delete(ctx context.Context, structure id.Structure, name string) error {
	r, err := c.Catalog.Locate(ctx, structure)
	switch {
	case errors.Is(err, api.ErrDeleted):
		return nil
	case err != nil:
		return err
	case len(r.Nodes()) == 0:
		return fmt.Errorf("structure %s: %w: it was recovered, and does not list the structure yet", structure, catalog.ErrCatalogUnavailable)
	}
	s, err := c.storeOf(ctx, r, name)
	if err == nil && s != nil {
		err = c.forShards(ctx, s, c.Catalog.DeleteRecord)
	}
	if err == nil {
		err = c.Catalog.DeleteRecord(ctx, r)
	}
	if err != nil || s == nil || s.Name == "" {
		return err
	}
	return c.DeleteStale(ctx, structure, s.Name) // a server may have added a shard meanwhile
}

// DeleteStale deletes the shards that a deleted incarnation of a store has left behind.
// It spares those of the present incarnation, so any number of servers may call it at any time.
func (c Cluster) DeleteStale(ctx context.Context, store id.Structure, name string) error {
	all, err := c.Catalog.List(ctx)
	if err != nil {
		return err
	}
	stale := Among(all, ShardIDs(name))
	if len(stale) == 0 {
		return nil
	}
	r, err := c.Catalog.Record(ctx, store) // after the list, so that it is not older than any shard in there
	if err != nil || r.Deleted == 0 && r.Follows == 0 {
		return err
	}
	return c.DeleteAll(ctx, slices.DeleteFunc(stale, func(shard catalog.Record) bool {
		return r.Lives() && shard.Incarnation.Birth > r.Incarnation.Birth
	}))
}

// DeleteAll deletes the incarnations that the records describe.
func (c Cluster) DeleteAll(ctx context.Context, records []catalog.Record) error {
	return each(ctx, records, func(ctx context.Context, i int) error { return c.Catalog.DeleteRecord(ctx, records[i]) })
}

// AlterShards calls alter for each shard of a structure, if it is a store. The incarnation is a hint, which
// keeps other structures from needing the catalog. name is the structure's name, or empty.
func (c Cluster) AlterShards(ctx context.Context, hint id.Group, name string, alter func(context.Context, id.Structure) error) error {
	if hint.Incarnation.Birth != 0 {
		g, err := c.WithPatience(LookupTimeout).Scan(ctx, catalog.Record{Structure: hint.Structure, Incarnation: hint.Incarnation}, DepthKind)
		if err == nil && g.Kind != KindMap {
			return nil
		}
	}
	r, err := c.Catalog.Locate(ctx, hint.Structure)
	if err != nil {
		return err
	}
	s, err := c.storeOf(ctx, r, name)
	if s == nil {
		return err
	}
	return c.forShards(ctx, s, func(ctx context.Context, r catalog.Record) error { return alter(ctx, r.Structure) })
}

// ShardsOf returns the shards of a group if it is a store's map, and otherwise none. It fails if no replica can read
// the group. name is the structure's name, or empty.
func (c Cluster) ShardsOf(ctx context.Context, group id.Group, name string) ([]catalog.Record, error) {
	g, err := c.Scan(ctx, catalog.Record{Structure: group.Structure, Incarnation: group.Incarnation}, DepthMap)
	if err != nil || g.Kind != KindMap {
		return nil, err
	}
	all, err := c.Catalog.List(ctx)
	if err != nil {
		return nil, err
	}
	names := append(namesOf(all), name)
	return c.WithPatience(surveyPatience).Shards(ctx, NewStore(g, names), all, names)
}
