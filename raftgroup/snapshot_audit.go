package raftgroup

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// AuditSnapshots checks that the snapshot files of up to limit replicas still exist, and has the missing
// ones fetched or produced again. Pass 0 as from, and then the result of the previous call, to cycle through
// all replicas. It waits for the disk.
func (h *Host) AuditSnapshots(from, limit uint) (next uint) {
	all := h.registry.replicas()
	for next = from; next < uint(len(all)); next++ {
		if next-from == limit {
			return next
		}
		g := all[next]
		if ref := g.Snapshot(); ref.Index != 0 && !h.env.Snapshots.Has(g.LocalID(), ref) {
			g.Post(replica.SnapshotMissing{Ref: ref})
		}
	}
	return 0
}

// MatchSnapshots checks that a snapshot store belongs to a log. Call it before starting a Host, which
// removes the files that its log does not refer to. It returns ErrForeignSnapshots if other replicas' files
// are in a replica's directory, and ErrSnapshotLost if all expected files are missing. It changes nothing.
func MatchSnapshots(log api.LogStore, snaps *snapshot.Store) error {
	found, missing := 0, 0
	for _, st := range log.Groups() {
		meta, genesis, err := wire.DecodeReplica(st.Meta)
		if err != nil {
			continue // the Host reports a malformed record
		}
		switch ref, err := grouplog.DecodeRef(meta.Snapshot); {
		case err != nil || ref.Index == 0:
		case snaps.Has(st.Group, ref):
			found++
			continue
		default:
			missing++
		}
		if s, ok := storedStructure(snaps, st.Group); ok && s != genesis.Group.Structure {
			return fmt.Errorf("%w: %016x holds structure %s instead of %s", api.ErrForeignSnapshots, st.Group, s, genesis.Group.Structure)
		}
	}
	if found > 0 || missing == 0 {
		return nil
	}
	left, err := snapfiles.FindFiles(log, snaps)
	if err != nil {
		return err
	}
	for _, f := range left {
		if s, ok := storedStructure(snaps, f.Local); ok && f.Orphan {
			return fmt.Errorf("%w: %016x holds structure %s, and this node's files are missing", api.ErrForeignSnapshots, f.Local, s)
		}
	}
	return fmt.Errorf("%w for all %d replicas that have one", api.ErrSnapshotLost, missing)
}

// UnclaimedSnapshots returns the local numbers that have a complete snapshot but no replica in the log.
// A Host removes their files when it starts.
func UnclaimedSnapshots(log api.LogStore, snaps *snapshot.Store) (locals []uint64, _ error) {
	left, err := snapfiles.FindFiles(log, snaps)
	for _, f := range left {
		if !f.Orphan {
			continue
		}
		if _, ok := storedStructure(snaps, f.Local); ok {
			locals = append(locals, f.Local)
		}
	}
	return locals, err
}

// storedStructure returns the structure of the newest readable snapshot in a replica's directory.
func storedStructure(snaps *snapshot.Store, local uint64) (id.Structure, bool) {
	refs, err := snaps.List(local)
	if err != nil || len(refs) == 0 {
		return id.Structure{}, false
	}
	r, err := snaps.Open(local, refs[0])
	if err != nil {
		return id.Structure{}, false
	}
	s := r.Head().Structure
	return s, r.Close() == nil
}

// RequestSnapshots requests a snapshot of each group that this host leads and that has changed since its last one.
// Every replica here drops the log before its present snapshot. It does not wait. It is for tests.
func (h *Host) RequestSnapshots() {
	for _, g := range h.registry.replicas() {
		g.Post(replica.WantSnapshot{})
	}
}
