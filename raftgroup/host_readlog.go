package raftgroup

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// LogRun is a run of a group's committed entries, which continues an [Export]. See [replica.LogRun].
type LogRun = replica.LogRun

// ReadLog reads about maxBytes of the entries after an index from this node's replica. If until is zero, it asks the
// group's quorum for the end of the log, describes that, and may read no entry. Otherwise it reads at least one, no
// further than until, which must be committed, and sets only Entries and Last. The error matches wal.ErrCompacted if
// the entries are gone.
func (h *Host) ReadLog(ctx context.Context, group id.Group, after, until uint64, maxBytes int) (LogRun, error) {
	g := h.registry.replica(group)
	if g == nil {
		return LogRun{}, fmt.Errorf("group %s: %w", group, api.ErrUnknownGroup)
	}
	return g.ReadLog(ctx, after, until, maxBytes)
}

// KeepLog has this node's replica keep its log from an index on, within the bounds that apply to a lagging member.
// Zero ends that. It returns the last index of the replica's log, committed or not, and does not wake the group.
func (h *Host) KeepLog(group id.Group, from uint64) (last uint64, _ error) {
	g := h.registry.replica(group)
	if g == nil {
		return 0, api.ErrUnknownGroup
	}
	return g.KeepLog(from)
}
