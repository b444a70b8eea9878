package hashiraft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

var (
	// ErrNoSnapshot means that the snapshot store given to Import is empty, or that both stores given to ImportLog are.
	ErrNoSnapshot = errors.New("there is no snapshot to import")
	// ErrStaleSnapshot means that the log has commands which the newest snapshot lacks. Use ImportLog.
	ErrStaleSnapshot = errors.New("the log has commands after the newest snapshot")
)

// Import creates a structure from the newest snapshot of a hashicorp/raft node. It reads that node's log
// only to check that the snapshot is complete. [ImportLog] needs no such snapshot. For the rest, see [ImportSnapshot].
func Import(ctx context.Context, cc copycat.CopyCat, id *copycat.ID, snapshots raft.SnapshotStore, logs raft.LogStore, placement ...copycat.AllocationOption) error {
	if snapshots == nil || logs == nil {
		return fmt.Errorf("%w: Import needs a snapshot store and a log store", copycat.ErrConfig)
	}
	all, err := snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	if len(all) == 0 {
		return ErrNoSnapshot
	}
	if err := checkLog(logs, all[0].Index); err != nil {
		return err
	}
	meta, state, err := snapshots.Open(all[0].ID)
	if err != nil {
		return fmt.Errorf("open snapshot %s: %w; ImportLog can start from an older one", all[0].ID, err)
	}
	defer func() { _ = state.Close() }() // it was only read
	return ImportSnapshot(ctx, cc, id, meta, state, placement...)
}

func checkLog(logs raft.LogStore, snapshot uint64) error {
	last, err := logs.LastIndex()
	for index := snapshot + 1; err == nil && index <= last; index++ {
		var log raft.Log
		if err = logs.GetLog(index, &log); err == nil && log.Type == raft.LogCommand {
			return fmt.Errorf("%w: the snapshot ends at %d, and entry %d is a command", ErrStaleSnapshot, snapshot, index)
		}
	}
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	return nil
}

// ImportSnapshot creates a structure from what an FSM has persisted, of any size. It needs the Index, Term
// and Size of meta. Later logs continue after that index, in the next term. Unlike [Import], it cannot check that the
// old cluster has no log after the snapshot.
//
// The structure appears with the whole state or not at all. If it exists, perhaps because a node has opened
// it without [RequireImport], the error is copycat.ErrExists. See copycat.CreateFromSnapshot for the rest.
func ImportSnapshot(ctx context.Context, cc copycat.CopyCat, id *copycat.ID, meta *raft.SnapshotMeta, state io.Reader, placement ...copycat.AllocationOption) error {
	if meta == nil || state == nil || meta.Index == 0 || meta.Size < 0 {
		return fmt.Errorf("%w: an import needs a snapshot with its index and size", copycat.ErrConfig)
	}
	return create(ctx, cc, id, importHeader(meta.Index, meta.Term), state, meta.Size, placement)
}

// importHeader returns the header of a state that has all logs up to an index and its term.
func importHeader(index, term uint64) header {
	return header{Offset: index, Term: term + 1, Applied: index}
}

func create(ctx context.Context, cc copycat.CopyCat, id *copycat.ID, h header, state io.Reader, size int64, placement []copycat.AllocationOption) error {
	start := h.encode()
	return copycat.CreateFromSnapshot(ctx, cc, id, io.MultiReader(bytes.NewReader(start), state), int64(len(start))+size, placement...)
}
