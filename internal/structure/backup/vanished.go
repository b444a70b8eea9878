package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// undoPause is the pause between two looks at a structure that an undo has deleted.
const undoPause = 100 * time.Millisecond

// locateAfterUndo is Catalog.Locate, but waits for an undo that is between its deletion and its adoption.
// If that undo does not finish, the error is not ErrDeleted, since nobody meant to delete the structure.
func (n Node) locateAfterUndo(ctx context.Context, s id.Structure) (catalog.Record, error) {
	for waited := false; ; waited = true {
		record, err := n.Catalog.Locate(ctx, s)
		deleted, isDeleted := errors.AsType[*catalog.DeletedError](err)
		if !isDeleted {
			return record, err
		}
		switch birth := n.Reservations.Birth(s); {
		case birth == 0 && waited:
			return record, fmt.Errorf("structure %s: an undo has deleted it and has not finished: repeat the undo", s)
		case birth == 0 || birth != deleted.Incarnation.Birth:
			return record, err
		}
		if pace.Sleep(ctx, undoPause) != nil {
			return record, fmt.Errorf("structure %s: an undo is replacing it: %w", s, ctx.Err())
		}
	}
}

// failed returns err, unless it says that the structure was deleted. It then copies the incarnation that has taken the
// name. If there is none, it records the deletion, unless the caller has selected the structure.
func (b *copier) failed(ctx context.Context, r catalog.Record, err error) error {
	if !errors.Is(err, api.ErrDeleted) {
		return err
	}
	switch next, lookupErr := b.successor(ctx, r); {
	case lookupErr != nil:
		return lookupErr
	case next.Lives():
		_, err = b.copy(ctx, next, nil)
		return err
	case len(b.opt.Structures) > 0:
		return err
	}
	delete(b.pending, r.Structure)
	b.out.Deleted(r.Structure)
	b.info.Deleted = append(b.info.Deleted, r.Structure)
	return nil
}

// successor returns the live incarnation after r, or a zero record. It passes over the parts of a sharded store. No undo
// replaces those, and a part of a new store would not fit the parts that were copied before.
func (b *copier) successor(ctx context.Context, r catalog.Record) (catalog.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, b.opt.QuorumTimeout)
	defer cancel()
	for {
		next, err := b.node.locateAfterUndo(ctx, r.Structure)
		switch {
		case errors.Is(err, api.ErrDeleted), errors.Is(err, catalog.ErrUnknown):
			return catalog.Record{}, nil
		case err != nil || !next.Label.Parent.IsZero():
			return catalog.Record{}, err
		}
		g, err := b.node.Groups.Scan(ctx, next, shardset.DepthKind)
		switch {
		case errors.Is(err, api.ErrDeleted): // again
		case err != nil || g.Kind == shardset.KindMap || g.Kind == shardset.KindShard:
			return catalog.Record{}, err
		default:
			next.Label = next.Label.Or(r.Label)
			return next, nil
		}
	}
}
