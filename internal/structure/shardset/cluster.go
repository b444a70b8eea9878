package shardset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// Parallel bounds the groups that are asked at once.
	Parallel = 16
	// LookupTimeout bounds one attempt to reach a group or the catalog. It is longer than an election.
	LookupTimeout = 3 * time.Second

	// surveyPatience bounds the wait for each group when a change must read structures that it does not concern.
	surveyPatience = 2 * LookupTimeout

	exportPause, maxExportPause = 50 * time.Millisecond, time.Second
	// maxFailedScans is how often a group that has a quorum may fail to be read.
	maxFailedScans = 3
)

// Cluster reads the groups of a running cluster through one node. Its methods wait until their context ends.
type Cluster struct {
	Host    *raftgroup.Host
	Catalog *catalog.Service

	patience time.Duration
	smallest bool
}

// WithSmallestExports makes Export use raftgroup.Host.ExportSmallest.
func (c Cluster) WithSmallestExports() Cluster {
	c.smallest = true
	return c
}

// WithPatience bounds the wait for each group's quorum. The error is then fault.ErrNoQuorum.
func (c Cluster) WithPatience(d time.Duration) Cluster {
	c.patience = d
	return c
}

// Export opens a group's export. It returns ErrDeleted only if the catalog confirms the deletion.
func (c Cluster) Export(ctx context.Context, r catalog.Record, avoid []id.Node) (*raftgroup.Export, error) {
	return c.export(ctx, r, avoid, func(error) bool { return false })
}

func (c Cluster) export(ctx context.Context, r catalog.Record, avoid []id.Node, giveUp func(error) bool) (*raftgroup.Export, error) {
	ctx, cancel := context.WithCancelCause(ctx) // it also bounds the stream
	if c.patience > 0 {
		defer time.AfterFunc(c.patience, func() {
			cancel(fmt.Errorf("%w or no readable replica within %s", fault.ErrNoQuorum, c.patience))
		}).Stop()
	}
	x, err := c.retryExport(ctx, r, avoid, giveUp)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	x.Closer = cancelingCloser{x.Closer, cancel}
	return x, nil
}

type cancelingCloser struct {
	io.Closer
	cancel context.CancelCauseFunc
}

func (c cancelingCloser) Close() error {
	defer c.cancel(nil)
	return c.Closer.Close()
}

func (c Cluster) retryExport(ctx context.Context, r catalog.Record, avoid []id.Node, giveUp func(error) bool) (*raftgroup.Export, error) {
	export := c.Host.Export
	if c.smallest {
		export = c.Host.ExportSmallest
	}
	var last error
	for pause := exportPause; ctx.Err() == nil; pause = min(2*pause, maxExportPause) {
		x, err := export(ctx, r.Group(), r.Nodes(), avoid)
		if err == nil {
			return x, nil
		}
		if ctx.Err() == nil {
			last = err
		}
		lookup, done := context.WithTimeout(ctx, LookupTimeout)
		now, lookupErr := c.Catalog.Record(lookup, r.Structure)
		done()
		switch {
		case lookupErr == nil && now.Ends(r.Incarnation.Birth):
			return nil, api.ErrDeleted
		case giveUp(err):
			return nil, err
		case lookupErr == nil && now.Incarnation.Birth == r.Incarnation.Birth:
			r = now
		}
		_ = pace.Sleep(ctx, pause) // the loop checks ctx
	}
	return nil, errors.Join(context.Cause(ctx), last)
}

// Scan summarizes a group. It waits for a quorum. Only if its patience is bounded does it also wait for unreadable
// replicas.
func (c Cluster) Scan(ctx context.Context, r catalog.Record, depth Depth) (*Group, error) {
	var broken []id.Node
	for failures := 0; ; {
		x, err := c.export(ctx, r, broken, func(err error) bool {
			if !errors.Is(err, api.ErrNotLeader) && !errors.Is(err, api.ErrBusy) && c.patience == 0 {
				failures++
			}
			return failures >= maxFailedScans
		})
		if err != nil {
			return nil, fmt.Errorf("structure %s: %w", r.Structure, err)
		}
		g, err := Scan(x, r.Structure, depth)
		_ = x.Close() // it was only read
		if g.Birth = r.Incarnation.Birth; err == nil {
			return g, nil
		}
		if broken, failures = append(broken, x.Source), failures+1; failures >= maxFailedScans {
			return nil, fmt.Errorf("structure %s: %w", r.Structure, err)
		}
	}
}

// Survey scans several groups. It leaves out those that were deleted.
func (c Cluster) Survey(ctx context.Context, records []catalog.Record, depth Depth) ([]*Group, error) {
	groups := make([]*Group, len(records))
	err := each(ctx, records, func(ctx context.Context, i int) (err error) {
		if groups[i], err = c.Scan(ctx, records[i], depth); errors.Is(err, api.ErrDeleted) {
			return nil
		}
		return err
	})
	return slices.DeleteFunc(groups, func(g *Group) bool { return g == nil }), err
}

func each(ctx context.Context, records []catalog.Record, f func(ctx context.Context, i int) error) error {
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.SetLimit(Parallel)
	for i := range records {
		tasks.Go(func() error { return f(ctx, i) })
	}
	return tasks.Wait()
}

// Shards returns the records of a store's shards among all records, in the order of their indexes. If the
// store has no name, that takes a survey of every structure.
func (c Cluster) Shards(ctx context.Context, s *Store, all []catalog.Record, names []string) ([]catalog.Record, error) {
	if s.Name != "" {
		return Among(all, ShardIDs(s.Name)), nil
	}
	if s.Map.Initial == 0 {
		return nil, nil
	}
	groups, err := c.Survey(ctx, all, DepthAll)
	if err != nil {
		return nil, s.Wrap(fmt.Errorf("%w: %w", ErrUnknownShards, err))
	}
	stores := Resolve(groups, names)
	i := slices.IndexFunc(stores, func(found *Store) bool { return found.ID == s.ID })
	if i < 0 {
		return nil, s.Wrap(api.ErrDeleted)
	}
	var ids []id.Structure
	for _, g := range stores[i].Shards {
		if g != nil {
			ids = append(ids, g.ID)
		}
	}
	return Among(all, ids), stores[i].Identified()
}

// Among returns the records that have the given IDs, in the order of these.
func Among(all []catalog.Record, ids []id.Structure) []catalog.Record {
	found := slices.DeleteFunc(slices.Clone(all), func(r catalog.Record) bool { return !slices.Contains(ids, r.Structure) })
	slices.SortFunc(found, func(a, b catalog.Record) int {
		return cmp.Compare(slices.Index(ids, a.Structure), slices.Index(ids, b.Structure))
	})
	return found
}

// Options returns a structure's current options, which the catalog learns late.
func (c Cluster) Options(ctx context.Context, s id.Structure) (api.Options, error) {
	r, err := c.Catalog.Locate(ctx, s)
	if err != nil {
		return api.Options{}, err
	}
	x, err := c.Export(ctx, r, nil)
	if err != nil {
		return api.Options{}, err
	}
	return x.Info.Options, x.Close()
}
