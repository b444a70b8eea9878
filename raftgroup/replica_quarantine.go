package raftgroup

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A replica is quarantined only on the ruling of a leader that a majority has just confirmed. Replicas
// that contradict a leader do not confirm it (group_conflict.go), so that majority shares the leader's
// history and goes on without the replica. The ruling is part of every answer about a replica's
// standing, so that one that was replaced while it was away does not erase a history that only it has.
//
// The quarantined replica stays on disk until an operator purges it. Its node answers that it is absent
// and gets a new replica under a new ID, so a vote that it may have forgotten cannot be cast twice.

// Quarantine describes a replica that is kept and not used, because it contradicts its group.
type Quarantine struct {
	Group   id.Group
	Replica id.Replica
	// Index is the entry at or before which its log differs from the group's.
	Index uint64
	// Lost says that its log does not differ, but lacks entries up to Index that it had acknowledged.
	Lost bool
	// Leader is the node that ruled so, at the time At.
	Leader id.Node
	At     time.Time
}

// Err returns the reason as an error that wraps ErrHistoryConflict.
func (q Quarantine) Err() error {
	if q.Lost {
		return fmt.Errorf("%w: replica %d has lost entries up to %d that it had acknowledged to the leader on node %s", ErrHistoryConflict, q.Replica, q.Index, q.Leader)
	}
	return fmt.Errorf("%w: replica %d differs from the leader on node %s at or before entry %d, and may hold acknowledged changes that the group has lost",
		ErrHistoryConflict, q.Replica, q.Leader, q.Index)
}

func decodeQuarantine(group id.Group, replica id.Replica, m *grouppb.Quarantine) Quarantine {
	q := Quarantine{Group: group, Replica: replica, Index: m.Index, Lost: m.Lost, At: time.Unix(0, m.At)}
	copy(q.Leader[:], m.Leader)
	return q
}

// Quarantined lists the replicas here that were quarantined for contradicting their groups.
func (h *Host) Quarantined() []Quarantine {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.quarantined)
}

// Joining reports whether this node is getting a replica of a structure.
func (h *Host) Joining(s id.Structure) bool { return h.isJoining(s) }

func (h *Host) keepQuarantined(q Quarantine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.quarantined = append(h.quarantined, q)
}

// judge rules on the log that a replica has described; nil: it agrees with the group. The caller has
// confirmed this leader since the question arrived, so its log has all that the replica had committed.
func (g *Group) judge(req *grouppb.ReplicaRequest) *grouppb.Quarantine {
	theirs, err := grouplog.DecodeTermHistory(req.History)
	if err != nil || theirs == nil {
		return nil
	}
	commit := req.History.Commit
	q := &grouppb.Quarantine{Index: g.store.history.Conflict(math.MaxUint64, theirs, commit), Leader: g.host.cfg.Node[:], At: g.host.cfg.Wall().UnixNano()}
	switch {
	case q.Index != 0:
	case commit > g.lastIndex:
		q.Index = g.lastIndex + 1
	case req.LostIndex > theirs.Newest().Last && req.LostTerm == g.term() && g.progress()[id.Replica(req.Replica)] >= req.LostIndex:
		// The leader of a later term starts without assumptions, and simply sends the entries again.
		q.Index, q.Lost = req.LostIndex, true
	default:
		return nil
	}
	return q
}

// onRuling acts on the answer of the leader on a node to a question that was asked during the dispute
// d, or outside any. It reports whether the replica agrees with its group.
func (g *Group) onRuling(d dispute, leader id.Node, resp *grouppb.StandingResponse) bool {
	q := resp.Quarantine
	switch {
	case q != nil && !g.yieldsTo(resp):
		g.onConflict(0, dispute{node: leader, index: q.Index})
		return false
	case resp.Voters == 0 && d.term != 0 && d.node == leader && !g.isLeader():
		// An older binary compares nothing. But it is confirmed, and its own messages were the evidence.
		// They do not show whether the log here is merely short, so subscriptions end in any case.
		q = &grouppb.Quarantine{Index: d.index, Leader: leader[:], At: g.host.cfg.Wall().UnixNano()}
	case q == nil:
		if d != (dispute{}) {
			g.dispute = dispute{}
			g.host.conflicts.settle(g.key)
		}
		return true
	}
	g.quarantine(q, resp.Standing != grouppb.StandingResponse_REMOVED)
	return false
}

// yieldsTo reports whether a leader's ruling binds this replica. A disk that went back to a time when the
// group was smaller can be a majority of that old membership, beside the real one. The larger one wins.
func (g *Group) yieldsTo(resp *grouppb.StandingResponse) bool {
	voters := uint32(len(g.state.Conf.GetVoters()))
	if g.isLeader() {
		return resp.Voters > voters
	}
	return resp.Voters > voters/2 || resp.Standing == grouppb.StandingResponse_REMOVED
}

// quarantine takes this replica out of use, and has the node get another one if the group counts on it.
// Subscriptions end, since they may have delivered another history. If the replica has only
// lost entries, they continue on the next one. If the record cannot be written, the next ruling tries again.
func (g *Group) quarantine(ruling *grouppb.Quarantine, replace bool) {
	if g.record.Phase == grouppb.Replica_SUPERSEDED {
		return
	}
	q := decodeQuarantine(g.key, g.self, ruling)
	endSubscriptions := func() {
		if !q.Lost {
			g.evict(q.Err())
		}
	}
	endSubscriptions()
	g.shelve(ruling, func(err error) {
		if err != nil {
			g.log.Error("replica contradicts its group, and is not quarantined yet", "why", q.Err(), "error", err)
			return
		}
		g.log.Error("replica quarantined: it contradicts its group; its data is kept until copycat purge removes it", "error", q.Err())
		endSubscriptions() // those that began during the write
		h := g.host
		h.keepQuarantined(q)
		h.conflicts.forget(g.key)
		h.unlist(g)
		if !replace {
			h.joinIfAwaited(g.key.Structure, q.Leader)
		} else if err := h.Join(g.key.Structure, q.Leader); err != nil {
			g.log.Warn("no new replica in place of the quarantined one", "error", err)
		}
	})
}
