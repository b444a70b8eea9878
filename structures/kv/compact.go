package kv

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
)

// Compact erases the values that were deleted or overwritten, or that expired, up to and including a revision. It
// drops the history through that revision, has every replica store a snapshot, and then has every replica drop its
// older snapshots and log. After a nil result, no file of a replica, no new backup and no new replica has those values.
//
// [Map.ViewAt] before the revision and a watch from the revision or earlier fail with [ErrCompacted]. So that
// current watchers go on, one that was created before the call can still read the dropped events for 5 s.
// Revision 0 and a revision beyond the map's are structures.ErrInvalid.
//
// Copies remain in earlier backups and views, in the archive, and in corrupt files that a node has quarantined. They
// also remain on a node that is no longer a member and is down, cut off or unable to write, until it recovers and
// Compact is called again. That includes a NonVoting node after its Shutdown, whose replica Compact removes from the map.
//
// The error copycat.ErrReplicaAway names the other nodes that keep their copies, for example members that are down.
// The other errors are those of a write and of copycat.TakeSnapshot. It is safe to repeat the call after any of them.
// A call costs a snapshot of the whole map, and each replica's node copies the live entries of all structures in its
// WAL. A repetition with the same revision reuses that work, if it is made on the same handle or the map has not changed.
func (m *Map[T]) Compact(ctx context.Context, revision uint64) error {
	if err := m.trimThrough(ctx, revision); err != nil {
		return err
	}
	return m.handle.Wrap("compact", m.handle.DropCopiesThrough(ctx, revision))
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
	return s.trim(ctx, revision)
}

// trim drops the history through any revision. It commits nothing if that is gone, because a commit needs another snapshot.
func (s *store) trim(ctx context.Context, revision uint64) error {
	var isGone bool
	err := s.handle.Read(ctx, nil, func() {
		events := s.state.History.Events
		isGone = len(events) == 0 || events[0].Revision > revision
	})
	if err != nil || isGone {
		return s.handle.Wrap("compact", err)
	}
	_, err = s.commit(ctx, "compact", &kvpb.Command{TrimThrough: revision})
	return err
}
