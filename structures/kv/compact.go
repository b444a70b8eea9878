package kv

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
)

// Compact erases the values that were deleted or overwritten, or that expired, up to and including a revision. It
// drops the history through that revision, has every replica store a snapshot, and then has every replica drop its
// older snapshots and log. After a nil result, no new backup and no new replica has those values.
//
// [Map.ViewAt] before the revision and a watch from the revision or earlier fail with [ErrCompacted]. So that
// current watchers go on, one that was created before the call can still read the dropped events for 5 s.
// Revision 0 and a revision beyond the map's are structures.ErrInvalid.
//
// Copies remain in earlier backups and views, in the archive, in replicas that are no longer members, and in each
// node's WAL files until it reuses them. The error copycat.ErrReplicaAway names the replicas that also keep theirs,
// for example because they are down. The other errors are those of a write and of copycat.TakeSnapshot. It is safe to
// repeat the call after any of them. Each call costs a snapshot of the whole map.
func (m *Map[T]) Compact(ctx context.Context, revision uint64) error {
	if err := m.trimThrough(ctx, revision); err != nil {
		return err
	}
	return m.handle.Wrap("compact", m.handle.DropOlderCopies(ctx))
}

// trimThrough drops the history through a revision, which must exist.
func (s *store) trimThrough(ctx context.Context, revision uint64) error {
	var newest uint64
	err := s.handle.Read(ctx, nil, func() { newest = s.state.Revision })
	if err == nil && (revision == 0 || revision > newest) {
		err = fmt.Errorf("%w: revision %d must be 1 to the map's revision %d", structures.ErrInvalid, revision, newest)
	}
	if err != nil {
		return s.handle.Wrap("compact", err)
	}
	_, err = s.commit(ctx, "compact", &kvpb.Command{TrimThrough: revision})
	return err
}
