package base

import (
	"context"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
)

// compaction says which snapshot suffices to erase the values through a revision.
type compaction struct {
	revision uint64
	goals    node.SnapshotGoals
}

// DropOlderCopies has every replica store a snapshot of all changes so far, and drop the snapshots and log before it.
func (h *handle) DropOlderCopies(ctx context.Context) error {
	_, err := h.dropOlderCopies(ctx, nil)
	return err
}

// DropCopiesThrough is DropOlderCopies for a state whose history is gone through a revision. If an earlier call was
// for that revision or a later one, its snapshot suffices, whatever has changed since.
func (h *handle) DropCopiesThrough(ctx context.Context, revision uint64) error {
	last := h.compacted.Load()
	if last != nil && last.revision >= revision {
		_, err := h.dropOlderCopies(ctx, last.goals)
		return err
	}
	goals, err := h.dropOlderCopies(ctx, nil)
	if len(goals) > 0 {
		h.compacted.Store(&compaction{revision, goals})
	}
	return err
}

func (h *handle) dropOlderCopies(ctx context.Context, goals node.SnapshotGoals) (node.SnapshotGoals, error) {
	ctx, stop := h.Guard(ctx)
	defer stop()
	return node.DropOlderCopies(ctx, h.node, copycat.NamedID(h.name), h.name, goals)
}
