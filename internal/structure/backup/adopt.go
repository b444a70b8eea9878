package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// RestoreStructure creates the structure as in n's cluster from one structure in a backup.
func RestoreStructure(ctx context.Context, n Node, from io.Reader, as *id.Structure, opt RestoreOptions) (Info, error) {
	n.Groups = n.Groups.WithPatience(defaultQuorumTimeout)
	if err := n.checkTarget(ctx, as); err != nil {
		if exists, ok := errors.AsType[*catalog.ExistsError](err); ok && slices.Equal(opt.Structures, []id.Structure{*as}) {
			if info, same := n.hasShard(ctx, exists.Record, from, opt); same {
				return info, nil
			}
		}
		if errors.Is(err, catalog.ErrExists) {
			err = fmt.Errorf("%w; restore under another name (-as), or replace it (-replace, ReplaceStructure)", err)
		}
		return Info{}, n.Explain(err)
	}
	a := &adoption{node: n, as: *as, names: opt.Names}
	info, err := a.importFrom(ctx, from, opt)
	if err = a.finish(ctx, err); err != nil {
		return Info{}, n.Explain(err)
	}
	a.recordLabels()
	return info, nil
}

// Adopt creates the structure as in n's cluster from an export.
func (n Node) Adopt(ctx context.Context, export io.Reader, as *id.Structure) error {
	if err := n.checkTarget(ctx, as); err != nil {
		return n.Explain(err)
	}
	a := &adoption{node: n, as: *as}
	_, err := a.load(ctx, export, part{})
	return n.Explain(restoreError(a.finish(ctx, err)))
}

// checkNode refuses an invalid ID, and a node that cannot hold the first replica.
func (n Node) checkNode(as *id.Structure) error {
	switch err := n.CheckID(as); {
	case err != nil:
		return err
	case n.NonVoting:
		return fault.Config("a NonVoting node cannot hold the first replica: restore through another node")
	case n.Leaving():
		return api.ErrLeaving
	}
	return nil
}

// checkTarget refuses, before any data is read, what would fail at the end.
func (n Node) checkTarget(ctx context.Context, as *id.Structure) error {
	if err := n.checkNode(as); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, defaultQuorumTimeout)
	defer cancel()
	record, err := n.Catalog.Record(ctx, *as)
	if err == nil && record.Lives() {
		return &catalog.ExistsError{Record: record}
	}
	if err != nil {
		return err
	}
	return n.Reservations.RefuseCreation(ctx, n.Catalog, *as)
}

// hasShard reports whether a structure is a shard with exactly the backup's commits. A program that
// restores a store group by group finds each shard restored already, and must not fail for that.
func (n Node) hasShard(ctx context.Context, r catalog.Record, from io.Reader, opt RestoreOptions) (Info, bool) {
	g, err := n.Groups.WithPatience(shardset.LookupTimeout).Scan(ctx, r, shardset.DepthMap)
	if err != nil || g.Kind != shardset.KindShard {
		return Info{}, false
	}
	info, err := Verify(ctx, from, opt)
	return info, err == nil && len(info.Structures) == 1 && info.Structures[0].Commits == g.Info.Commits
}

// adoption holds the imported replicas of one structure until the backup is verified.
type adoption struct {
	node      Node
	as        id.Structure
	names     []string
	replacing bool // as may exist

	main   *raftgroup.Imported
	store  id.Structure // in the backup; zero for an ordinary structure
	name   string       // of the new shards; empty if they keep their IDs
	shards []*raftgroup.Imported
	kind   string // of main
	labels []catalog.Label
	stale  []catalog.Record // shards that a deleted store has left under that name
}

// importFrom stores the selected structure and verifies the whole backup. The caller must call finish, also after an error.
func (a *adoption) importFrom(ctx context.Context, from io.Reader, opt RestoreOptions) (Info, error) {
	held := &spool{fs: a.node.SpoolFS, dir: a.node.SpoolDir, reserve: a.node.DiskReserve}
	r, err := newReader(ctx, from, opt, held, func(from io.Reader, p part) (api.ExportInfo, error) {
		return a.load(ctx, from, p)
	})
	if err != nil {
		return Info{}, err
	}
	info, err := r.readAll(r.route)
	switch {
	case err != nil:
		return Info{}, err
	case a.main == nil:
		return Info{}, fmt.Errorf("%w: the backup is empty", catalog.ErrUnknown)
	case a.replacing && r.isShard(opt.Structures[0]):
		return Info{}, errReplaceSharded
	}
	if name := cmp.Or(shardset.NameOf(a.as, opt.Names), r.labels[a.as].Name); name != "" {
		a.labels = append(a.labels, shardset.Label(name, a.kind))
	}
	return info, nil
}

func (a *adoption) recordLabels() {
	for _, label := range a.labels {
		_ = a.node.Names.Add(label) // a name that is too long is not shown
	}
}

func (a *adoption) load(ctx context.Context, from io.Reader, p part) (api.ExportInfo, error) {
	if a.replacing && p.store != nil {
		return api.ExportInfo{}, errReplaceSharded
	}
	if a.main != nil || !a.store.IsZero() && (p.store == nil || p.store.ID != a.store) {
		return api.ExportInfo{}, fault.Config("the backup has several structures: select exactly one")
	}
	if p.store != nil && a.store.IsZero() {
		if err := a.chooseName(ctx, p.store); err != nil {
			return api.ExportInfo{}, err
		}
	}
	if p.store != nil && p.id != p.store.ID {
		if a.name != "" {
			p.id = shardset.ShardID(a.name, p.index)
			a.labels = append(a.labels, shardset.Label(shardset.ShardName(a.name, p.index), p.kind))
		}
		shard, err := a.node.Host.Import(ctx, from, p.id)
		if err != nil {
			return api.ExportInfo{}, err
		}
		a.shards = append(a.shards, shard)
		return shard.Info, nil
	}
	var err error
	a.kind = p.kind
	if s := p.store; s != nil && (a.as != s.ID || a.name != s.Name) {
		// The map starts afresh. In its history a server could find the old name.
		state := s.Map.Snapshot(a.name, a.name == shardset.Alias(a.as))
		if from, err = raftgroup.SnapshotExport(s.Info.Options, bytes.NewReader(state), int64(len(state))); err != nil {
			return api.ExportInfo{}, err
		}
	}
	if a.main, err = a.node.Host.Import(ctx, from, a.as); err != nil {
		return api.ExportInfo{}, err
	}
	if p.store != nil {
		return p.store.Info, nil
	}
	return a.main.Info, nil
}

// chooseName decides the IDs of the shards, and finds the stale shards that have them.
func (a *adoption) chooseName(ctx context.Context, s *shardset.Store) error {
	listing, cancel := context.WithTimeout(ctx, defaultQuorumTimeout)
	defer cancel()
	all, err := a.node.Catalog.List(listing)
	if err != nil {
		return err
	}
	if taken := shardset.Among(all, []id.Structure{a.as}); len(taken) > 0 {
		return &catalog.ExistsError{Record: taken[0]}
	}
	a.store, a.name = s.ID, cmp.Or(shardset.NameOf(a.as, a.names), shardset.Alias(a.as))
	exists := func(g *shardset.Group) bool { return g != nil && len(shardset.Among(all, []id.Structure{g.ID})) > 0 }
	if a.as == s.ID && (s.Name != "" || !slices.ContainsFunc(s.Shards[:], exists)) {
		a.name = s.Name
	}
	if a.name == "" {
		return nil
	}
	a.stale = shardset.Among(all, shardset.ShardIDs(a.name))
	groups, err := a.node.Groups.Survey(ctx, a.stale, shardset.DepthMap)
	for _, g := range groups {
		if g.Kind != shardset.KindShard && g.Kind != shardset.KindEmpty {
			return &catalog.ExistsError{Record: shardset.Among(all, []id.Structure{g.ID})[0]}
		}
	}
	return err
}

// finish creates the shards and then the structure, unless there has been an error. If the process dies in
// between, the next restore finds the shards stale.
func (a *adoption) finish(ctx context.Context, err error) error {
	if err == nil {
		err = bounded(ctx, func(ctx context.Context) error { return a.node.Groups.DeleteAll(ctx, a.stale) })
	}
	slices.Reverse(a.shards) // shard 0 comes last: see shardset.Cluster.Leftovers
	replicas, adopted := a.shards, 0
	if a.main != nil {
		replicas = append(replicas, a.main)
	}
	for _, replica := range replicas {
		if err == nil {
			err = bounded(ctx, func(ctx context.Context) error { return a.node.Catalog.Adopt(ctx, replica) })
			if err == nil {
				adopted++
				continue
			}
		}
		err = errors.Join(err, replica.Discard())
	}
	if err == nil || adopted == 0 || errors.Is(err, api.ErrOutcomeUnknown) {
		return err
	}
	return errors.Join(err, awaitUndo(ctx, a.node.Catalog.UndoAdoptions(replicas[:adopted], defaultQuorumTimeout)))
}

// undoPatience is how long a failed restore outlasts its context to delete its shards, because the caller may shut down next.
const undoPatience = time.Second

var errShardsRemain = errors.New("the node is still deleting the restored shards; any that remain are replaced by the next restore under this name")

// awaitUndo returns the result of the deletion, or errShardsRemain if that goes on in the background.
func awaitUndo(ctx context.Context, undone <-chan error) error {
	select {
	case err := <-undone:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-undone:
		return err
	case <-time.After(undoPatience):
		return errShardsRemain
	}
}

func bounded(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, defaultQuorumTimeout)
	defer cancel()
	return f(ctx)
}
