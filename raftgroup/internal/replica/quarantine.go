package replica

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// A replica is quarantined only on the ruling of a leader that a majority has just confirmed. Replicas
// that contradict a leader do not confirm it (conflict.go), so that majority shares the leader's
// history and goes on without the replica. The ruling is part of every answer about a replica's
// standing, so that one that was replaced while it was away does not erase a history that only it has.
//
// The quarantined replica stays on disk until an operator purges it. Its node answers that it is absent
// and gets a new replica under a new ID, so a vote that it may have forgotten cannot be cast twice.

// judge rules on the log that a replica has described; nil: it agrees with the group. The caller has
// confirmed this leader since the question arrived, so its log has all that the replica had committed.
func (hg *historyGuard) judge(g *Replica, req *grouppb.ReplicaRequest) *grouppb.Quarantine {
	theirs, err := grouplog.DecodeTermHistory(req.History)
	if err != nil || theirs == nil {
		return nil
	}
	commit := req.History.Commit
	q := &grouppb.Quarantine{Index: g.store.history.Conflict(math.MaxUint64, theirs, commit), Leader: g.host.Node[:], At: g.host.Wall().UnixNano()}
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
func (hg *historyGuard) onRuling(g *Replica, d dispute, leader id.Node, resp *grouppb.StandingResponse) bool {
	q := resp.Quarantine
	switch {
	case q != nil && !hg.yieldsTo(g, resp):
		hg.onConflict(g, 0, dispute{node: leader, index: q.Index})
		return false
	case resp.Voters == 0 && d.term != 0 && d.node == leader && !g.isLeader():
		// An older binary compares nothing. But it is confirmed, and its own messages were the evidence.
		// They do not show whether the log here is merely short, so subscriptions end in any case.
		q = &grouppb.Quarantine{Index: d.index, Leader: leader[:], At: g.host.Wall().UnixNano()}
	case q == nil:
		if d != (dispute{}) {
			hg.dispute = dispute{}
			g.host.Conflicts.settle(g.key)
		}
		return true
	}
	hg.quarantine(g, q, resp.Standing != grouppb.StandingResponse_REMOVED)
	return false
}

// yieldsTo reports whether a leader's ruling binds this replica. A disk that went back to a time when the
// group was smaller can be a majority of that old membership, beside the real one. The larger one wins.
func (hg *historyGuard) yieldsTo(g *Replica, resp *grouppb.StandingResponse) bool {
	voters := uint32(len(g.state.Conf.GetVoters()))
	if g.isLeader() {
		return resp.Voters > voters
	}
	return resp.Voters > voters/2 || resp.Standing == grouppb.StandingResponse_REMOVED
}

// quarantine takes this replica out of use, and has the node get another one if the group counts on it.
// Subscriptions end, since they may have delivered another history. If the replica has only
// lost entries, they continue on the next one. If the record cannot be written, the next ruling tries again.
func (hg *historyGuard) quarantine(g *Replica, ruling *grouppb.Quarantine, replace bool) {
	if g.record.Phase == grouppb.Replica_SUPERSEDED {
		return
	}
	q := wire.DecodeQuarantine(g.key, g.self, ruling)
	endSubscriptions := func() {
		if !q.Lost {
			g.sessions.evict(g, q.Err())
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
		h.registry.KeepQuarantined(q)
		h.Conflicts.forget(g.key)
		g.unlist()
		if !replace {
			h.registry.JoinIfAwaited(g.key.Structure, q.Leader)
		} else if err := h.registry.Join(g.key.Structure, q.Leader); err != nil {
			g.log.Warn("no new replica in place of the quarantined one", "error", err)
		}
	})
}

// leaderRuling brings the leader's verdict on a dispute, and answers whether the replica goes on.
type leaderRuling struct {
	about  dispute
	leader id.Node
	answer *grouppb.StandingResponse
}

func (r leaderRuling) serve(g *Replica, reply func(bool, error)) {
	reply(!g.retired && g.guard.onRuling(g, r.about, r.leader, r.answer), nil)
}

const (
	// conflictMemory is how long a conflict is listed after the last evidence of it.
	conflictMemory = 10 * time.Minute
	// maxConflicts bounds the list. The oldest entry makes room.
	maxConflicts = 1024
)

// notedConflict is a conflict with the time of its last evidence.
type notedConflict struct {
	api.Conflict
	at time.Time
}

// ConflictList holds a host's recent conflicts, oldest first.
type ConflictList struct {
	mu  sync.Mutex
	all []notedConflict
}

// List returns the conflicts that have not expired.
func (l *ConflictList) List(now time.Time) []api.Conflict {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(c notedConflict) bool { return now.Sub(c.at) >= conflictMemory })
	var out []api.Conflict
	for _, c := range l.all {
		c.Disputed = c.Disputed && now.Sub(c.at) < disputeTime
		out = append(out, c.Conflict)
	}
	return out
}

// note lists a conflict, and reports whether it is new.
func (l *ConflictList) note(c notedConflict) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.all, func(o notedConflict) bool { return o.Group == c.Group && o.Peer == c.Peer }); i >= 0 {
		expired := c.at.Sub(l.all[i].at) >= conflictMemory
		l.all[i] = c
		return expired
	}
	l.all = append(slices.Delete(l.all, 0, max(len(l.all)+1-maxConflicts, 0)), c)
	return true
}

// settle notes that the replica here agrees with its group.
func (l *ConflictList) settle(group id.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.all {
		l.all[i].Disputed = l.all[i].Disputed && l.all[i].Group != group
	}
}

func (l *ConflictList) forget(group id.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(c notedConflict) bool { return c.Group == group })
}

// reportConflict shows a conflict in Conflicts, the replica's status and the log. lost says that one
// of the two replicas lacks entries that it acknowledged.
func (hg *historyGuard) reportConflict(g *Replica, peer id.Node, index uint64, lost, disputed bool) {
	err := fmt.Errorf("group %s: %w: the logs here and on node %s differ at or before entry %d", g.key, api.ErrHistoryConflict, peer, index)
	if lost {
		err = fmt.Errorf("group %s: %w: the replicas here and on node %s disagree on whether entry %d was stored", g.key, api.ErrHistoryConflict, peer, index)
	}
	if g.host.Conflicts.note(notedConflict{Conflict: api.Conflict{Group: g.key, Peer: peer, Err: err, Disputed: disputed}, at: g.now}) {
		g.host.WarnPeer(g.log, peer, "replicas contradict each other: a disk has lost synced writes or was restored from an image", "error", err)
		g.noteError(err)
	}
}
