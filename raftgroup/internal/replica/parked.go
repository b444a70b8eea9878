package replica

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// A replica that was removed while its node was away is parked: Raft does not run on it, and its snapshot and log stay
// for a while. If the node joins the group meanwhile, they become the new replica, under a new replica ID.
//
// That replica is like any joiner that was seeded with an old snapshot and has received some appends:
//   - The new ID has acknowledged nothing, so the leader counts only entries that it has matched.
//   - An uncommitted tail may differ from the leader's log, and Raft overwrites it. So the joiner reports its commit index.
//   - The term and the vote stay. A vote can only make the replica refuse another one in that term.
//   - Its membership does not list the new ID, so it does not campaign before it has applied its own addition.
//
// The record of a parked replica differs only in optional fields. A release without them starts the replica under its old
// ID, as after a crash just before the removal. That replica asks for its standing again, and is erased.

// ParkTime is how long a replica stays parked. It outlasts a program's start, and the wait before a leader gives a vote
// back to a node.
const ParkTime = 10 * time.Minute

// isWorthParking reports whether the node may soon join the group again, if that has removed this replica.
// A replica that the leader has moved away from a running node is not.
func (g *Replica) isWorthParking() bool {
	isIntact := g.isRunning() && !g.health.IsStalled() && !g.files.Lost.Load()
	if !isIntact || g.IsInternal() {
		return false
	}
	wasAway := g.now.Sub(g.leaderContact.heardAt) >= leaderlessTime
	started := g.host.Started
	hasRestarted := g.record.Created < started.UnixNano() && g.host.Wall().Sub(started) < ParkTime
	return wasAway || hasRestarted || len(g.sessions.subs) > 0
}

// Park records that a retired replica is parked, and returns it in the form in which Open finds it. It drops
// all that precedes the replica's snapshot, so that the snapshot's index tells how old its oldest data is.
func (h *Runtime) Park(g *Replica) (*Replica, error) {
	g.files.Gone.Store(true)
	g.files.StopRemoving()
	if err := h.Write(wal.Update{Group: g.localID}); err != nil { // the replica's last writes end first
		return nil, err
	}
	st, err := h.Log.State(g.localID)
	if err != nil {
		return nil, err
	}
	meta, genesis, err := wire.DecodeReplica(st.Meta)
	if err != nil {
		return nil, err
	}
	if meta.Phase != grouppb.Replica_STARTED {
		return nil, fmt.Errorf("%w: it was superseded meanwhile", api.ErrRebuilt)
	}
	held, err := grouplog.DecodeRef(meta.Snapshot)
	if err != nil {
		return nil, err
	}
	if err := h.Snapshots.Retain(g.localID, held); err != nil {
		return nil, err
	}
	meta.Parked, meta.NeverCurrent, meta.Previous, meta.Created = true, true, nil, h.Wall().UnixNano()
	u := wal.Update{Group: g.localID, Meta: wire.EncodeReplica(meta, genesis)}
	if held.Index != 0 {
		u.Compact = &wal.Mark{Index: held.Index, Term: held.Term}
	}
	if err := h.Write(u); err != nil {
		return nil, err
	}
	return h.newGroup(g.localID, meta, genesis), nil
}

// ParkedSince returns when a parked replica was parked, by the wall clock.
func (g *Replica) ParkedSince() time.Time { return time.Unix(0, g.record.Created) }

// DescribeParked describes a parked replica to its group's leader.
func (g *Replica) DescribeParked() *grouppb.ReplicaRequest {
	req := replicaRequest(&g.key, g.self)
	req.Parked, req.Snapshot = true, g.record.Snapshot.GetIndex()
	return req
}

// Unpark starts a parked replica under a replica ID that its group has granted since. After an error, the caller
// erases it, and never uses that ID again.
func (h *Runtime) Unpark(parked *Replica, granted uint64) (*Replica, error) {
	if held := parked.files.Names()[0]; held.Index != 0 {
		if _, err := h.Files.SnapshotState(parked.Dir(), held); err != nil {
			return nil, fmt.Errorf("%w: %w", api.ErrSnapshotLost, err)
		}
	}
	meta := parked.record
	meta.Replica, meta.Parked, meta.Created = granted, false, h.Wall().UnixNano()
	if err := h.Write(wal.Update{Group: parked.localID, Meta: wire.EncodeReplica(meta, parked.genesis)}); err != nil {
		return nil, err
	}
	st, err := h.Log.State(parked.localID)
	if err != nil {
		return nil, err
	}
	return h.openRepaired(st, nil)
}

// mayReuse reports whether a parked replica, which may be nil, can catch up from this leader's log, and holds nothing
// that the group has erased. A Compact leaves no mark in the log, but it drops the leader's log through a snapshot.
// So a replica whose snapshot is older than the start of that log may have missed one.
func (g *Replica) mayReuse(parked *grouppb.ReplicaRequest) bool {
	if parked == nil {
		return false
	}
	key, err := wire.GroupKey(parked)
	if err != nil || key != g.key {
		return false
	}
	first, err := g.store.FirstIndex()
	return err == nil && first <= parked.Snapshot+1 && !g.state.Encryption.IsRotatedAfter(parked.Snapshot)
}

// serveParked tells a node whether to keep a parked replica. It confirms nothing and wakes no group: a wrong
// answer costs a download or delays an erasure, and the join asks again.
func (g *Replica) serveParked(parked *grouppb.ReplicaRequest) (wire.ProtoMessage, error) {
	if err := g.requireLeader(); err != nil {
		return nil, err
	}
	return &grouppb.StandingResponse{Standing: grouppb.StandingResponse_REMOVED, Reusable: g.mayReuse(parked)}, nil
}
