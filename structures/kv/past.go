package kv

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// ViewAt returns the map as it was at a revision, such as that of an earlier [View] or write on any node. It waits
// if the local copy is behind. Revision 0 is the empty map before the first write.
//
// A revision beyond the map's is structures.ErrInvalid. The error is [ErrCompacted] if the history no longer has all
// later events (see [Map.SetHistory]), or if a restore, a recovery or a deletion has lost the revision.
//
// The cost follows the number of events since the revision, and writers wait no longer than for [Map.View].
// A renewal is no event, so an entry's Expires is the latest deadline that this version of the key has had.
func (m *Map[T]) ViewAt(ctx context.Context, revision uint64) (*View[T], error) {
	var entries kvstate.Table
	err := m.catchUp(ctx, revision)
	if err == nil {
		entries, err = m.entriesAt(ctx, revision)
	}
	if err != nil {
		return nil, m.handle.Wrap("read", err)
	}
	return &View[T]{m: m, entries: entries, revision: revision}, nil
}

// catchUp waits until the local copy has a revision, or is current without it.
func (s *store) catchUp(ctx context.Context, revision uint64) error {
	var settled uint64
	err := s.handle.Read(ctx, []copycat.ReadLevel{copycat.LocalRead}, func() { settled = s.state.SettledRevision() })
	if err != nil || revision <= settled {
		return err
	}
	return s.handle.Sync(ctx, nil)
}

// entriesAt clones the local copy's entries, and undoes the events after a revision outside the lock.
func (s *store) entriesAt(ctx context.Context, revision uint64) (entries kvstate.Table, _ error) {
	var history kvstate.History
	var newest uint64
	err := s.handle.Clone(ctx, func() { entries, history, newest = s.state.Entries.Clone(), s.state.History, s.state.Revision })
	if err != nil {
		return kvstate.Table{}, err
	}
	if revision > newest {
		return kvstate.Table{}, fmt.Errorf("%w: revision %d is beyond the map's revision %d", structures.ErrInvalid, revision, newest)
	}
	later, err := since(history, newest, revision+1)
	if compacted, ok := errors.AsType[*CompactedError](err); ok { // a view needs only the events after its revision
		return kvstate.Table{}, &CompactedError{Revision: revision, Oldest: compacted.Oldest - 1}
	}
	entries.Undo(later)
	return entries, err
}
