package replica

import (
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
)

// An import starts with one voter, whose disk alone would acknowledge writes. Every write needs a session, so the
// leader drops all requests for one until the group has more voters. Subscribers of any release repeat their requests.
//
// The wait is over once the group has grown or has had a session. The log shows both, so a restart or a new
// leader does not begin it again.

// importPatience is how long the copying of an import may make no progress before sessions open regardless.
const importPatience = 30 * time.Second

// importWait is what a replica knows about the copying of an import.
type importWait struct {
	copied     map[id.Node]importCopy
	progressAt time.Time // when copied last changed; zero unless this replica leads and has seen nodes for more voters
}

// importCopy is the most of the import that a node has had.
type importCopy struct {
	snapshotBytes int64
	index         uint64
}

// holdsSessions reports whether this replica, as the leader, must drop requests for a session.
func (g *Replica) holdsSessions() bool {
	s := g.succession
	return s != nil && s.importWait != nil && !s.importWait.progressAt.IsZero() && g.rn.BasicStatus().RaftState == raft.StateLeader
}

// followImport begins, continues or ends the wait. Once begun, it outlasts a node's restart, during which the
// group cannot grow.
func (g *Replica) followImport() {
	if g.succession == nil || g.succession.importWait == nil {
		return
	}
	w := g.succession.importWait
	hasGrown := len(g.state.Conf.GetVoters()) > 1 && !grouplog.IsJoint(g.state.Conf)
	hadSession := g.state.Announced.Ref.Index > g.genesis.Succession.Shared // only a session produces a snapshot
	if hasGrown || hadSession || g.state.Options.Voters < planner.FewVoters {
		g.endImportWait()
		return
	}
	if g.rn.BasicStatus().RaftState != raft.StateLeader {
		w.progressAt = time.Time{}
		return
	}
	nodes := PossibleVoters(eligibleNodes(g.host.Env, g.state.NeededLevel(), g.host.LiveNodes()), g.state.Options)
	switch advanced := w.advance(g, nodes); {
	case w.progressAt.IsZero() && len(nodes) < planner.FewVoters:
	case w.progressAt.IsZero() || advanced:
		w.progressAt = g.now
	case g.now.Sub(w.progressAt) >= importPatience:
		g.log.Warn("a restored structure accepts writes with one voter, because copying it has stalled", "waits", g.leader.rebalancer.Waits())
		g.endImportWait()
	}
}

// noteSessionOpened ends the wait, unless the entry is part of the imported log.
func (g *Replica) noteSessionOpened(index uint64) {
	if s := g.succession; s != nil && s.importWait != nil && index > g.genesis.Succession.Shared {
		g.endImportWait()
	}
}

// endImportWait has the subscriptions here repeat their requests at the next tick.
func (g *Replica) endImportWait() {
	g.succession.importWait = nil
	for _, sub := range g.sessions.subs {
		sub.opening = retry.Backoff{}
	}
}

// advance reports whether one of the nodes has got more of the import than it ever had. So a node that starts
// its copy over and over cannot hold the sessions back permanently.
func (w *importWait) advance(g *Replica, nodes []id.Node) (advanced bool) {
	matches := g.rn.matches()
	for _, node := range nodes {
		r, _ := g.state.ReplicaOn(node)
		before := w.copied[node]
		now := importCopy{
			snapshotBytes: max(before.snapshotBytes, g.files.SentTo(g.snaps.Held(), node)),
			index:         max(before.index, min(matches[r], g.genesis.Succession.Shared)),
		}
		if now != before {
			lazymap.Put(&w.copied, node, now)
			advanced = true
		}
	}
	return advanced
}

// PossibleVoters returns the nodes that may have a voter of a group with these options.
func PossibleVoters(nodes []api.Node, options grouplog.Options) (eligible []id.Node) {
	for _, n := range nodes {
		if !n.Leaving && !n.NonVoting && options.Placement().Allows(n.DataCenter) {
			eligible = append(eligible, n.ID)
		}
	}
	return eligible
}
