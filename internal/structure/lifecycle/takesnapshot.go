package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
)

// groupSnapshot is the outcome for one Raft group.
type groupSnapshot struct {
	group   id.Group
	commits uint64 // that the snapshot must cover
	err     error
}

// TakeSnapshot implements copycat.TakeSnapshot for a checked ID. It returns the goal of each group that has answered,
// also with an error. Calls of progress do not overlap.
func (l *Service) TakeSnapshot(ctx context.Context, req nodestatus.SnapshotRequest, progress func(stage string)) ([]nodestatus.SnapshotGoal, error) {
	ctx, cancel := l.Node.Within(ctx)
	defer cancel()
	first := l.snapshotGroup(ctx, req.Structure, req, progress)
	goals, _ := summarize([]groupSnapshot{first})
	// The shards of a store get their snapshots even if its map lacks a subscriber or a replica.
	if first.err != nil && !errors.Is(first.err, fault.ErrNoSnapshot) && !errors.Is(first.err, fault.ErrReplicaAway) {
		return goals, l.Node.Explain(first.err)
	}
	shards, err := l.Groups.ShardsOf(ctx, first.group, req.Name)
	if err != nil {
		return goals, l.Node.Explain(errors.Join(first.err, fmt.Errorf("look for shards: %w", err)))
	}
	goals, err = summarize(append([]groupSnapshot{first}, l.snapshotShards(ctx, shards, req, progress)...))
	return goals, l.Node.Explain(err)
}

// snapshotShards continues after a failure, so that every replica that can get its snapshot does.
func (l *Service) snapshotShards(ctx context.Context, shards []catalog.Record, req nodestatus.SnapshotRequest, progress func(string)) []groupSnapshot {
	var (
		tasks    errgroup.Group
		mu       iolock.Mutex // guards finished, and is held across progress
		finished int
	)
	tasks.SetLimit(shardset.Parallel)
	results := make([]groupSnapshot, len(shards))
	for i, shard := range shards {
		tasks.Go(func() error {
			results[i] = l.snapshotGroup(ctx, shard.Structure, req, func(string) {})
			mu.Lock()
			defer mu.Unlock()
			finished++
			progress(fmt.Sprintf("%d of %d shards are finished", finished, len(shards)))
			return nil
		})
	}
	_ = tasks.Wait() // the errors are in results
	return results
}

func (l *Service) snapshotGroup(ctx context.Context, s id.Structure, req nodestatus.SnapshotRequest, progress func(string)) groupSnapshot {
	locate := func(ctx context.Context) ([]id.Node, error) {
		ctx, cancel := context.WithTimeout(ctx, shardset.LookupTimeout)
		defer cancel()
		record, err := l.Catalog.Confirm(ctx, s)
		if errors.Is(err, catalog.ErrCatalogUnavailable) {
			return nil, nil // gossip may still name a replica
		}
		return record.Nodes(), err
	}
	var commits uint64
	if i := slices.IndexFunc(req.Goals, func(g nodestatus.SnapshotGoal) bool { return g.Structure == s }); i >= 0 {
		commits = req.Goals[i].Commits
	}
	group, commits, err := l.Host.TakeSnapshot(ctx, s, commits, req.DropOlder, locate, progress)
	return groupSnapshot{group, commits, err}
}

// summarize returns one error for all groups. That is ErrReplicaAway only if every group has its snapshot.
func summarize(results []groupSnapshot) (goals []nodestatus.SnapshotGoal, _ error) {
	var failures []error
	for _, r := range results {
		if r.commits > 0 {
			goals = append(goals, nodestatus.SnapshotGoal{Structure: r.group.Structure, Commits: r.commits, Unopened: errors.Is(r.err, fault.ErrNoSubscriber)})
		}
		if r.err != nil {
			failures = append(failures, r.err)
		}
	}
	if len(failures) == 0 {
		return goals, nil
	}
	worst := slices.IndexFunc(failures, func(err error) bool { return !errors.Is(err, fault.ErrReplicaAway) })
	err := failures[max(worst, 0)]
	if len(failures) > 1 {
		err = fmt.Errorf("%d of the sharded store's %d structures have failed, among them: %w", len(failures), len(results), err)
	}
	return goals, err
}
