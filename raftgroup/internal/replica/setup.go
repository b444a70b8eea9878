package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// A new group serves its first subscriber after an election and three commits: the feature level, the session
// and the base. Across a WAN each of these should cost one round trip and no more.

// spansWAN reports whether one of the first members is across a WAN link.
func spansWAN(genesis *api.Genesis, distant func(id.Node) bool) bool {
	return distant != nil && slices.ContainsFunc(hostenv.NodesOf(genesis.Members), distant)
}

// campaignFirst begins a new group's first election. Across a WAN it skips the pre-vote: term 1 can depose
// no leader. The request then overtakes the start of the other replicas.
func (g *Replica) campaignFirst() {
	if g.rn == nil || g.rn.term() != 0 || !spansWAN(&g.genesis, g.host.Distant) {
		g.campaignAtBirth()
		return
	}
	if err := g.rn.Step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(uint64(g.self))}); err != nil {
		g.log.Debug("does not ask to lead", "error", err)
	}
}

// isFirstLeader reports whether this replica leads, and its log has nothing but its own empty entry.
// The membership is then that of the genesis, although nothing is committed yet.
func (g *Replica) isFirstLeader() bool { return g.isLeader() && g.lastIndex == 1 }

// setupProgress is what the subscriptions of a group without a base wait for: a leader, and then each
// commit. It is zero once the group has a base.
type setupProgress struct{ lead, applied uint64 }

func (ss *sessions) setupProgress(st *grouplog.State, lead uint64) setupProgress {
	if st == nil || st.BaseSet || len(ss.subs) == 0 {
		return setupProgress{}
	}
	return setupProgress{lead, st.Index}
}

// handle takes the next step of the setup without waiting for a tick.
func (setupProgress) handle(g *Replica) {
	if !g.mayStep() {
		return
	}
	if g.isFirstLeader() && spansWAN(&g.genesis, g.host.Distant) {
		g.rn.skipProbing(g.host.reachableVoters(g.state), uint64(g.self), g.ledTerm, g.log)
	}
	g.sessions.tickSessions(g)
}

// reachableVoters leaves out the voters whose nodes are down. Appends for those would wait for a connection, and then
// tell the new replica an old commit index: see firstCatchUp.
func (h *Runtime) reachableVoters(st *grouplog.State) []uint64 {
	return slices.DeleteFunc(slices.Clone(st.Conf.GetVoters()), func(r uint64) bool {
		return h.IsDisconnected(st.Members[id.Replica(r)])
	})
}
