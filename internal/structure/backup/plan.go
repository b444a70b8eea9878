package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// maxLookups is how many selected structures are looked up one by one. Each lookup costs a commit in the
// catalog, and a listing costs one commit and memory for every structure in the cluster.
const maxLookups = 8

// plan returns the groups to copy, ordered by ID. Selecting or excluding a store does so with its shards.
func (n Node) plan(ctx context.Context, opt Options) ([]catalog.Record, error) {
	list := sync.OnceValues(func() ([]catalog.Record, error) {
		listing, cancel := context.WithTimeout(ctx, opt.QuorumTimeout)
		defer cancel()
		return n.Catalog.List(listing)
	})
	locating, cancel := context.WithTimeout(ctx, opt.QuorumTimeout)
	defer cancel()
	var listed []catalog.Record
	var err error
	fewSelected := len(opt.Structures) > 0 && len(opt.Structures) <= maxLookups
	if !fewSelected || len(opt.Exclude) > 0 {
		if listed, err = list(); err != nil {
			return nil, err
		}
	}
	records, err := n.locate(locating, listed, opt)
	if err == nil && len(opt.Structures) > 0 && !opt.AllowIncomplete {
		if records, err = n.withShards(ctx, records, list, opt); err != nil {
			err = fmt.Errorf("%w: %w", backupfile.ErrIncomplete, err)
		}
	}
	if err != nil {
		return nil, err
	}
	excluded := n.excluded(ctx, listed, opt)
	records = slices.DeleteFunc(records, func(r catalog.Record) bool { return excluded[r.Structure] })
	slices.SortFunc(records, func(a, b catalog.Record) int { return a.Structure.CompareTo(&b.Structure) })
	return slices.CompactFunc(records, func(a, b catalog.Record) bool { return a.Structure == b.Structure }), nil
}

// locate returns the records of the selected structures, or of all. It looks up those that are not listed.
func (n Node) locate(ctx context.Context, listed []catalog.Record, opt Options) (records []catalog.Record, err error) {
	known, wanted, all := make(map[id.Structure]catalog.Record, len(listed)), opt.Structures, len(opt.Structures) == 0
	for _, r := range listed {
		known[r.Structure] = r
	}
	if all { // a recovered catalog lacks some structures until their leaders have registered them again, and an undo briefly deletes one
		records = slices.Clone(listed)
		unlisted := slices.Concat(n.Peers.Gossip().Structures(), n.Reservations.Structures())
		wanted = slices.DeleteFunc(unlisted, func(s id.Structure) bool { return s == catalog.ID || known[s].Lives() })
	}
	for _, s := range wanted {
		if slices.Contains(opt.Exclude, s) {
			continue
		}
		r, ok := known[s]
		if err = n.CheckID(&s); err == nil && !ok {
			r, err = n.locateAfterUndo(ctx, s)
		}
		switch {
		case err == nil:
			records = append(records, r)
		case !all || !errors.Is(err, api.ErrDeleted) && !errors.Is(err, catalog.ErrUnknown):
			return nil, err
		}
	}
	return records, nil
}

// withShards adds the shards of the stores among the selected records. It refuses a shard without its store.
// It lists the catalog only if there is a store.
func (n Node) withShards(ctx context.Context, selected []catalog.Record, list func() ([]catalog.Record, error), opt Options) ([]catalog.Record, error) {
	groups, err := n.Groups.WithPatience(opt.QuorumTimeout).Survey(ctx, selected, shardset.DepthAll)
	if err != nil {
		return nil, err
	}
	stores, claimed := shardset.Resolve(groups, opt.Names), map[id.Structure]bool{}
	unnamedListed := false // the caller has selected each shard of a store without a name
	for _, s := range stores {
		if s.Name == "" && s.Check() == nil {
			unnamedListed = true
			continue
		}
		all, err := list()
		if err != nil {
			return nil, err
		}
		shards, err := n.Groups.WithPatience(opt.QuorumTimeout).Shards(ctx, s, all, opt.Names)
		if err != nil {
			return nil, err
		}
		for _, r := range shards {
			selected, claimed[r.Structure] = append(selected, r), true
		}
	}
	for _, g := range groups {
		if g.Kind == shardset.KindShard && !claimed[g.ID] && !unnamedListed {
			return nil, fmt.Errorf("structure %s is one shard of a sharded store: select the store", g.ID)
		}
	}
	return selected, nil
}

// excluded adds the shards of excluded stores, if their names are known. A structure is often excluded
// because it has no quorum, so it gets little time.
func (n Node) excluded(ctx context.Context, all []catalog.Record, opt Options) map[id.Structure]bool {
	records := shardset.Among(all, opt.Exclude)
	names := make([]string, len(records))
	var scans errgroup.Group
	scans.SetLimit(shardset.Parallel)
	for i, r := range records {
		scans.Go(func() error {
			switch g, err := n.Groups.WithPatience(shardset.LookupTimeout).Scan(ctx, r, shardset.DepthMap); {
			case err != nil:
				names[i] = shardset.NameOf(r.Structure, opt.Names)
			case g.Kind == shardset.KindMap:
				names[i] = shardset.NewStore(g, opt.Names).Name
			}
			return nil
		})
	}
	_ = scans.Wait() // always nil
	ids := slices.Clone(opt.Exclude)
	for _, name := range names {
		if name != "" {
			ids = append(ids, shardset.ShardIDs(name)...)
		}
	}
	set := make(map[id.Structure]bool, len(ids))
	for _, s := range ids {
		set[s] = true
	}
	return set
}
