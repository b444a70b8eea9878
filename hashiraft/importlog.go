package hashiraft

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

// ImportLog creates a structure from the stores of a stopped hashicorp/raft server, which it only reads. It restores the
// newest snapshot into fsm if there is one, applies the later commands, and imports what fsm then persists. That passes
// through a file in os.TempDir, unencrypted. fsm must be unused, and [Open] should get another one.
//
// If the newest snapshot is corrupt, ImportLog starts from an older one, provided that the log has all entries in between.
//
// A server's log may end in commands that never committed, or lack some that did. So stop all writes, and
// then take the stores of the last leader.
//
// If both stores are empty, the error is [ErrNoSnapshot]. A gap in the log is raft.ErrLogNotFound, and a panic in fsm
// copycat.ErrStateMachine. For the rest, see [ImportSnapshot].
func ImportLog(ctx context.Context, cc copycat.CopyCat, id *copycat.ID, snapshots raft.SnapshotStore, logs raft.LogStore, fsm raft.FSM, placement ...copycat.AllocationOption) error {
	if cc == nil || id == nil || snapshots == nil || logs == nil || fsm == nil {
		return fmt.Errorf("%w: ImportLog needs a node, an ID, a snapshot store, a log store and an FSM", copycat.ErrConfig)
	}
	file, err := os.CreateTemp("", "hashiraft-import-")
	if err != nil {
		return fmt.Errorf("create a file for the import: %w", err)
	}
	if os.Remove(file.Name()) != nil { // an open file can be removed only on Unix, where a crash then leaves nothing behind
		defer func() { _ = os.Remove(file.Name()) }()
	}
	defer func() { _ = file.Close() }() // nothing in it has to last

	r := replay{fsm: fsm}
	if err := r.run(ctx, snapshots, logs, file); err != nil {
		return err
	}
	size, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return fmt.Errorf("measure the FSM's snapshot: %w", err)
	}
	return create(ctx, cc, id, r.header(), io.NewSectionReader(file, 0, size), size, placement)
}

// replay brings an FSM to the end of a hashicorp/raft server's log.
type replay struct {
	fsm         raft.FSM
	index, term uint64 // of the last entry that was read
	used        bool   // the FSM has been given a snapshot or a command
}

// header marks the state of an FSM that was given nothing as initial, so that it is not restored into an equal one.
func (r *replay) header() header {
	h := importHeader(r.index, r.term)
	if !r.used {
		h.Applied = 0
	}
	return h
}

// run replays the stores, and has the FSM persist the result.
func (r *replay) run(ctx context.Context, snapshots raft.SnapshotStore, logs raft.LogStore, to io.Writer) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: panic during the replay: %v\n%s", copycat.ErrStateMachine, p, debug.Stack())
		}
	}()
	if err := r.restoreNewest(snapshots, logs); err != nil {
		return err
	}
	if err := r.applyRest(ctx, logs); err != nil {
		return err
	}
	if r.index == 0 {
		return fmt.Errorf("%w, and the log is empty", ErrNoSnapshot)
	}
	if err := r.persist(to); err != nil {
		return fmt.Errorf("snapshot the FSM: %w", err)
	}
	return nil
}

// restoreNewest restores the newest snapshot that works, as a hashicorp/raft server does when it starts. Unlike that
// server, it has no leader to catch up from. So it skips a snapshot only if the log can replace it.
func (r *replay) restoreNewest(snapshots raft.SnapshotStore, logs raft.LogStore) error {
	all, err := snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	var failures error
	for i, meta := range all {
		if i > 0 && !bridges(logs, meta, all[0]) {
			return fmt.Errorf("%w; the log does not lead there from an older snapshot, so import the stores of another server", failures)
		}
		if err = r.restore(snapshots, meta.ID); err == nil {
			return nil
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

// bridges reports whether the log continues an older snapshot, and has the last entry of a newer one.
func bridges(logs raft.LogStore, older, newer *raft.SnapshotMeta) bool {
	if older.Index == newer.Index {
		return true
	}
	var first, last raft.Log
	return logs.GetLog(older.Index+1, &first) == nil && logs.GetLog(newer.Index, &last) == nil && last.Term == newer.Term
}

func (r *replay) restore(snapshots raft.SnapshotStore, id string) error {
	meta, state, err := snapshots.Open(id)
	if err != nil {
		return fmt.Errorf("open snapshot %s: %w", id, err)
	}
	defer func() { _ = state.Close() }() // it was only read
	if err := r.fsm.Restore(io.NopCloser(state)); err != nil {
		return fmt.Errorf("restore snapshot %s: %w", meta.ID, err)
	}
	r.index, r.term, r.used = meta.Index, meta.Term, true
	return nil
}

func (r *replay) applyRest(ctx context.Context, logs raft.LogStore) error {
	last, err := logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	for r.index < last {
		var batch []*raft.Log
		for end := min(last, r.index+maxBatch); r.index < end; r.index++ {
			log := new(raft.Log)
			if err := cmp.Or(ctx.Err(), logs.GetLog(r.index+1, log)); err != nil {
				return fmt.Errorf("read entry %d of the log: %w", r.index+1, err)
			}
			if r.term = max(r.term, log.Term); log.Type == raft.LogCommand {
				batch = append(batch, log)
			}
		}
		if len(batch) > 0 {
			r.used = true
			applyBatch(r.fsm, batch) // the responses were for callers of the old cluster
		}
	}
	return nil
}

func (r *replay) persist(to io.Writer) error {
	snapshot, err := r.fsm.Snapshot()
	if err != nil {
		return err
	}
	defer snapshot.Release()
	buffered := bufio.NewWriter(to)
	s := newSink(buffered, r.header())
	if err := cmp.Or(snapshot.Persist(s), s.err); err != nil {
		return err
	}
	if s.canceled {
		return errCanceled
	}
	return buffered.Flush()
}
