package replica

import (
	"fmt"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/history"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// A replica is quarantined only on the ruling of a leader that a majority has just confirmed. Replicas
// that contradict a leader do not confirm it (package history), so that majority shares the leader's
// history and goes on without the replica. The ruling is part of every answer about a replica's
// standing, so that one that was replaced while it was away does not erase a history that only it has.
//
// The quarantined replica stays on disk until an operator purges it. Its node answers that it is absent
// and gets a new replica under a new ID, so a vote that it may have forgotten cannot be cast twice.

// logView shows the log to the checks of package history.
func (g *Replica) logView() history.Log {
	return history.Log{
		History: &g.store.history, Term: g.hardState.GetTerm(), Commit: g.hardState.GetCommit(), Last: g.lastIndex,
		Leads: g.role == raft.StateLeader, LedTerm: g.ledTerm,
	}
}

// onConflict reports a conflict with a peer, and has both replicas ask the leader for a ruling.
// If the peer is 0, d names its node.
func (g *Replica) onConflict(peer id.Replica, d history.Dispute) {
	if node, known := g.nodeOf(peer); known {
		d.Node = node
		g.prompts.promptStanding(g, peer, node)
	}
	// A leader rules itself, unless the peer belongs to a membership that it does not know.
	disputed := !g.isLeader() || !grouplog.InConf(g.state.Conf, uint64(peer))
	g.reportConflict(d.Node, d.Index, d.Lost, disputed)
	if disputed && g.guard.Open(d, g.now) {
		g.quietness.wakeUp(g, id.Node{})
		g.leaderContact.pursueDispute(g)
	}
}

// reportConflict shows a conflict in Conflicts, the replica's status and the log. lost says that one
// of the two replicas lacks entries that it acknowledged.
func (g *Replica) reportConflict(peer id.Node, index uint64, lost, disputed bool) {
	err := fmt.Errorf("group %s: %w: the logs here and on node %s differ at or before entry %d", g.key, api.ErrHistoryConflict, peer, index)
	if lost {
		err = fmt.Errorf("group %s: %w: the replicas here and on node %s disagree on whether entry %d was stored", g.key, api.ErrHistoryConflict, peer, index)
	}
	if g.host.Conflicts.Note(api.Conflict{Group: g.key, Peer: peer, Err: err, Disputed: disputed}, g.now) {
		g.host.WarnPeer(g.log, peer, "replicas contradict each other: a disk has lost synced writes or was restored from an image", "error", err)
		g.noteError(err)
	}
}

// quarantine takes this replica out of use, and has the node get another one if the group counts on it.
// Subscriptions end, since they may have delivered another history. If the replica has only
// lost entries, they continue on the next one. If the record cannot be written, the next ruling tries again.
func (g *Replica) quarantine(ruling *grouppb.Quarantine, replace bool) {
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
		h.Conflicts.Forget(g.key)
		g.unlist()
		if !replace {
			h.registry.JoinIfAwaited(g.key.Structure, q.Leader)
		} else if err := h.registry.Join(g.key.Structure, q.Leader); err != nil {
			g.log.Warn("no new replica in place of the quarantined one", "error", err)
		}
	})
}

// leaderRuling brings the answer of the leader on a node to a question that was asked during a dispute, or
// outside any. It answers whether the replica agrees with its group.
type leaderRuling struct {
	about  history.Dispute
	leader id.Node
	answer *grouppb.StandingResponse
}

func (r leaderRuling) serve(g *Replica, reply func(bool, error)) {
	d, resp := r.about, r.answer
	agrees, replace := false, resp.Standing != grouppb.StandingResponse_REMOVED
	switch q := resp.Quarantine; {
	case g.retired:
	case q != nil && !history.YieldsTo(resp, uint32(len(g.state.Conf.GetVoters())), g.isLeader()):
		g.onConflict(0, history.Dispute{Node: r.leader, Index: q.Index})
	case q != nil:
		g.quarantine(q, replace)
	default:
		if agrees = true; d != (history.Dispute{}) {
			g.guard.Settle()
			g.host.Conflicts.Settle(g.key)
		}
	}
	reply(agrees, nil)
}
