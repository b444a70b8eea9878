package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// Copy describes a replica as a candidate for Host.Rebuild.
type Copy struct {
	Group   id.Group
	Replica id.Replica
	// LastIndex and LastTerm are those of the last durable entry. They are zero if Corrupt is set.
	LastIndex, LastTerm uint64
	// The following are as of Applied.
	Applied          uint64
	Voters, Outgoing map[id.Replica]id.Node
	Options          api.Options
	Written          time.Time // when the leader wrote that entry
	Deleted          bool

	Replaying bool // it is still applying entries that it knows to be committed
	Leads     bool
	Empty     bool   // it is Unfit only because it has no log
	Corrupt   bool   // the log store has set it aside
	Unfit     string // why the group cannot be rebuilt from it; empty if it can
	// Partial says that its first copy was still arriving: it lacks entries from before it first heard of the leader.
	Partial bool
}

// Copies describes the started replicas on this node, and those whose log is corrupt.
func (h *Host) Copies() (copies []Copy) {
	neverCurrent := h.neverCurrent()
	for _, g := range h.registry.replicas() {
		st := g.SharedStatus()
		if st.Group.Incarnation.Birth == 0 {
			continue
		}
		c := Copy{
			Group: st.Group, Replica: st.Replica, Applied: st.Applied, Voters: st.Voters, Outgoing: st.Outgoing, Options: st.Options,
			Written: st.Clock, Deleted: st.Deleted, Replaying: st.Applied < st.Commit && !st.DiskFull, Leads: st.IsLeader,
		}
		// A replica that has applied the entry that added it has all from before. A founding voter has no such entry,
		// and may have been created long after its group, if its node was down. Until it hears of a commit, it
		// has no more than a voter without a log, and counts as part of a creation in flight.
		_, isFounder := g.Genesis().Members[st.Replica]
		_, isLearner := st.Learners[st.Replica]
		_, isOutgoing := st.Outgoing[st.Replica]
		isMember := st.Voter || isLearner || isOutgoing
		hasBegunCopy := isFounder && max(st.Commit, st.Applied) > 0
		c.Partial = neverCurrent[g.LocalID()] && (hasBegunCopy || !isMember)
		var err error
		c.LastIndex, err = h.env.Log.LastIndex(g.LocalID())
		if err == nil && c.LastIndex > 0 {
			c.LastTerm, err = h.env.Log.Term(g.LocalID(), c.LastIndex)
		}
		switch {
		case err != nil:
			c.Unfit = err.Error()
		case st.Failed:
			c.Unfit = fmt.Sprint("it has stopped: ", st.LastError)
		case st.Role == api.RoleAwaitingSnapshot || errors.Is(st.SnapshotError, api.ErrSnapshotLost):
			c.Unfit = "its snapshot is missing"
		case c.LastIndex == 0:
			c.Unfit, c.Empty = "it has no log", true
		}
		copies = append(copies, c)
	}
	for _, a := range h.Aside() {
		if !a.Contradicts && a.Group.Incarnation.Birth != 0 {
			copies = append(copies, Copy{Group: a.Group, Replica: a.Replica, Corrupt: true, Unfit: "it is corrupt: " + a.Why})
		}
	}
	return copies
}

// neverCurrent returns the local IDs of the replicas that have not caught up since their creation.
func (h *Host) neverCurrent() map[uint64]bool {
	found := make(map[uint64]bool)
	for _, st := range h.env.Log.Groups() {
		if meta, _, err := wire.DecodeReplica(st.Meta); err == nil && meta.NeverCurrent {
			found[st.Group] = true
		}
	}
	return found
}

// Rebuild rebuilds a group from its running replica here, which must be of exactly this incarnation. It fills in
// the order's Node and At. The replica's subscriptions end with ErrRebuilt. It returns the index of the entry
// that records the rebuild.
func (h *Host) Rebuild(ctx context.Context, key id.Group, how RebuildOrder) (r Rebuild, index uint64, err error) {
	g := h.registry.replica(key)
	if g == nil {
		return r, 0, fmt.Errorf("group %s: %w", key, api.ErrUnknownGroup)
	}
	if err := h.rt.RetireToRebuild(ctx, g); err != nil {
		return r, 0, err
	}
	if !h.offline.beginRestart(g) {
		return r, 0, fmt.Errorf("group %s: %w: it was removed", key, ErrNotRebuildable)
	}
	how.Node, how.At = h.env.Node, h.env.Wall()
	err = h.rt.ReopenRebuilt(g, func(st wal.GroupState, lastTerm uint64) (u wal.Update, err error) {
		u, r, err = PlanRebuild(st, lastTerm, how, randomOf{h})
		index = st.LastIndex + 1
		return u, err
	})
	h.offline.endOffline(g) // also if the old incarnation has removed the replica meanwhile
	if err != nil {
		return r, 0, fmt.Errorf("rebuild group %s: %w", key, err)
	}
	return r, index, nil
}

// randomOf reads a host's randomness, which concurrent rebuilds share.
type randomOf struct{ h *Host }

func (r randomOf) Read(b []byte) (int, error) { return len(b), r.h.env.ReadRandom(b) }
