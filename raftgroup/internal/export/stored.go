package export

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// Stored is the stream of a replica that does not run, so that its log and its snapshot do not change.
type Stored struct {
	io.Reader
	Info api.ExportInfo

	snapshot *snapshot.Reader // nil if it has none
}

// OpenStored implements raftgroup.ExportStored, which has the contract.
func OpenStored(ctx context.Context, log api.LogStore, snapshots *snapshot.Store, local uint64) (_ *Stored, err error) {
	st, err := log.State(local)
	if err != nil {
		return nil, err
	}
	meta, genesis, err := wire.DecodeReplica(st.Meta)
	if err != nil {
		return nil, err
	}
	if meta.Phase != grouppb.Replica_SUPERSEDED {
		return nil, fmt.Errorf("group %s: %w: the replica is in use", genesis.Group, wire.ErrRefused)
	}
	ref, err := grouplog.DecodeRef(meta.Snapshot)
	if err != nil {
		return nil, err
	}
	x := new(Stored)
	defer func() {
		if err != nil {
			err = errors.Join(err, x.Close())
		}
	}()
	head := new(grouppb.ExportHead)
	state := grouplog.NewState(genesis.Group, genesis.Members, genesis.Options)
	if ref.Index != 0 {
		if x.snapshot, err = snapshots.Open(local, ref); err != nil {
			return nil, err
		}
		if state, err = snapfiles.StateOf(snapfiles.Dir{Key: genesis.Group, LocalID: local}, x.snapshot); err != nil {
			return nil, err
		}
		x.snapshot.BypassCache()
		head.SnapshotBytes = x.snapshot.UserSize()
	}
	entries := storedLog{ctx: ctx, log: log, local: local, next: state.Index + 1, last: st.LastIndex}
	if err := describe(head, state, entries); err != nil {
		return nil, err
	}
	if err := WriteRecord(&entries.pending, grouplog.Marshal(head)); err != nil {
		return nil, err
	}
	x.Info = InfoOf(head)
	x.Reader = &entries
	if x.snapshot != nil {
		x.Reader = io.MultiReader(&entries, x.snapshot)
	}
	return x, nil
}

// describe applies the entries to the state before them, and fills in the head of their stream.
func describe(head *grouppb.ExportHead, state *grouplog.State, entries storedLog) error {
	head.State = state.Encode()
	bytesBefore := state.LogBytes()
	for entries.next <= entries.last {
		batch, err := entries.take()
		if err != nil {
			return err
		}
		for _, e := range batch {
			if _, err := state.Apply(e); err != nil {
				return err
			}
		}
	}
	if state.Deleted || state.IsDeleting() {
		return fmt.Errorf("in this replica's history: %w", api.ErrDeleted)
	}
	head.LastIndex = state.Index
	head.Commits = state.Commits
	head.Options = state.Options.Encode()
	head.LogBytes = state.LogBytes() - bytesBefore
	return nil
}

// Close releases the snapshot.
func (x *Stored) Close() error {
	if x.snapshot == nil {
		return nil
	}
	return x.snapshot.Close()
}

// storedLog reads the entries from next to last, a batch at a time. As an io.Reader it returns their records.
type storedLog struct {
	ctx        context.Context
	log        api.LogStore
	local      uint64
	next, last uint64
	pending    bytes.Buffer
}

func (l *storedLog) take() ([]*raftpb.Entry, error) {
	if err := l.ctx.Err(); err != nil {
		return nil, err
	}
	entries, err := l.log.EntriesOnce(l.local, l.next, l.last+1, batchBytes)
	if err == nil && len(entries) == 0 {
		err = fmt.Errorf("%w: entry %d is missing", ErrMalformed, l.next)
	}
	l.next += uint64(len(entries))
	return entries, err
}

func (l *storedLog) Read(p []byte) (int, error) {
	if l.pending.Len() == 0 && l.next <= l.last {
		entries, err := l.take()
		if err == nil {
			err = WriteEntries(&l.pending, entries)
		}
		if err != nil {
			return 0, err
		}
	}
	return l.pending.Read(p)
}
