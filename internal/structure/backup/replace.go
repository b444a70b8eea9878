package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/crypt/keys"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/reservation"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

var errReplaceSharded = fmt.Errorf("%w: a sharded store cannot be replaced in place: restore it under another name, or drop it first", errors.ErrUnsupported)

// ReplaceStructure implements copycat.ReplaceStructure. ring may be nil.
//
// Everything that can fail for a reason that is known in advance precedes the deletion. The deletion names
// the incarnation that was live when the call began, so it never removes the result of a concurrent call.
func ReplaceStructure(ctx context.Context, n Node, from io.Reader, s *id.Structure, opt RestoreOptions, ring *api.Keyring) (Info, error) {
	if err := n.checkNode(s); err != nil {
		return Info{}, n.Explain(err)
	}
	if len(opt.Structures) > 1 {
		return Info{}, fault.Config("a structure is replaced by one structure of the backup, and %d are selected", len(opt.Structures))
	}
	if len(opt.Structures) == 0 {
		opt.Structures = []id.Structure{*s}
	}
	opt.AllowIncomplete = false // it would pass a store's map or shard off as an ordinary structure
	live, err := n.findReplaceable(ctx, *s)
	if err != nil {
		return Info{}, n.Explain(err)
	}

	a := &adoption{node: n, as: *s, names: opt.Names, replacing: true}
	info, err := a.importFrom(ctx, from, opt)
	if err == nil {
		err = checkKeys(a.main.Info.Keys, ring)
	}
	if err == nil {
		err = n.checkStillReplaceable(ctx, *s, live)
	}
	var needed int
	if err == nil {
		needed, err = a.checkVoters(ctx, live, opt.AllowFewerVoters)
	}
	if err != nil {
		return Info{}, n.Explain(a.finish(ctx, err))
	}

	if err := a.swap(context.WithoutCancel(ctx), live); err != nil { // to stop now would leave the structure deleted
		return Info{}, n.Explain(err)
	}
	a.recordLabels()
	// No error may follow the adoption. The caller would repeat the call, and so discard acknowledged writes.
	if shortfall := a.awaitVoters(ctx, needed); shortfall != nil {
		info.Shortfall = n.Explain(shortfall).Error()
		n.Log.Warn("a replaced structure cannot lose a node", "structure", s.String(), "cause", info.Shortfall)
	}
	return info, nil
}

// swap reserves the name, deletes the live structure if there is one, and adopts the import.
func (a *adoption) swap(ctx context.Context, live catalog.Record) (err error) {
	began := time.Now()
	if live.Lives() {
		a.node.reserve(ctx, live.Group())
		err = bounded(ctx, func(ctx context.Context) error { return a.node.Catalog.DeleteRecord(ctx, live) })
	}
	switch err = a.finish(ctx, err); {
	case errors.Is(err, catalog.ErrExists) && live.Lives():
		return fmt.Errorf("%w, and its former state is deleted; if the cluster has an archive, get that state with: copycat restore -at %s -structure %s -as new ARCHIVE DIR"+
			", where DIR is the data directory of a running node",
			errOvertaken(err), began.UTC().Format(time.RFC3339Nano), a.as)
	case errors.Is(err, catalog.ErrExists):
		return errOvertaken(err)
	case err != nil:
		return fault.Also(fmt.Errorf("%w; the structure may be deleted now: repeat the replacement", err), api.ErrOutcomeUnknown)
	}
	return nil
}

// reserve asks all live nodes to refuse the creation of a structure that is about to be deleted.
func (n Node) reserve(ctx context.Context, g id.Group) {
	request, err := reservation.Request(g)
	if err == nil {
		n.Reserve(ctx, request)
		err = n.Reservations.Serve(request)
	}
	if err != nil {
		n.Log.Warn("a name is not reserved during its undo", "structure", g.Structure.String(), "cause", err)
	}
}

func errOvertaken(exists error) error {
	return fmt.Errorf("%w; another call has created or replaced it meanwhile", exists)
}

// findReplaceable returns the structure's record, which does not live if the structure is deleted. It reads the
// live structure, so that the catalog and the structure both have a quorum when it succeeds.
func (n Node) findReplaceable(ctx context.Context, s id.Structure) (catalog.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, defaultQuorumTimeout)
	defer cancel()
	record, err := n.Catalog.Locate(ctx, s)
	switch {
	case errors.Is(err, api.ErrDeleted): // perhaps by a call that was interrupted
		return catalog.Record{}, nil
	case errors.Is(err, catalog.ErrUnknown):
		return record, fmt.Errorf("%w in this cluster, so there is nothing to replace", err)
	case err != nil:
		return record, err
	case len(record.Nodes()) == 0:
		return record, fmt.Errorf("structure %s: %w: it was recovered, and does not list the structure yet", s, catalog.ErrCatalogUnavailable)
	case !record.Label.Parent.IsZero():
		return record, fmt.Errorf("structure %s: %w", s, errReplaceSharded)
	}
	// A structure that has a quorum and cannot be read is worth replacing, so other errors do not count.
	g, err := n.Groups.Scan(ctx, record, shardset.DepthMap)
	switch {
	case err != nil && ctx.Err() != nil:
		return record, fmt.Errorf("%w; a structure needs its quorum to be replaced", errors.Join(ctx.Err(), err))
	case err == nil && (g.Kind == shardset.KindMap || g.Kind == shardset.KindShard):
		return record, fmt.Errorf("structure %s: %w", s, errReplaceSharded)
	}
	return record, nil
}

// checkStillReplaceable repeats the checks just before the deletion, because the import may have taken long.
func (n Node) checkStillReplaceable(ctx context.Context, s id.Structure, live catalog.Record) error {
	now, err := n.findReplaceable(ctx, s)
	switch {
	case err != nil:
		return err
	case now.Lives() && now.Incarnation.Birth != live.Incarnation.Birth:
		return errOvertaken(&catalog.ExistsError{Record: now})
	}
	// A deletion commits from the disk's reserve, and the adoption does not.
	return errors.Join(n.checkNode(&s), n.StorageHealth(), ctx.Err())
}

// checkKeys refuses a backup that the caller's keyring cannot decrypt, as after a rotation.
func checkKeys(needed []api.KeyID, ring *api.Keyring) error {
	if ring == nil {
		return nil
	}
	for _, key := range needed {
		if !slices.Contains((*keys.Ring)(ring).IDs(), uint32(key)) {
			return fmt.Errorf("%w: the backup needs key %d", api.ErrKeyMissing, key)
		}
	}
	return nil
}
