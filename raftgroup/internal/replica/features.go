package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// A replica stops at an entry kind that its binary does not know. So a replica that needs a higher feature level
// proposes a raise that lists the nodes which support it. The leader appends that only if the list covers every
// member and no membership change is in flight. After the raise, the log refuses to give a replica ID to an older node.

// unknownLevelWait is how long gossip has to learn the version of a member.
const unknownLevelWait = 10 * time.Second

// levelRequest is a subscription's wait for its feature level.
type levelRequest struct {
	granted      bool
	raising      retry.Backoff
	unknownSince time.Time
}

// requestLevel admits a subscription once the group has its level, its key and its epoch.
func (ss *sessions) requestLevel(g *Replica, sub *Session) {
	r, want := &sub.level, sub.Level()
	sub.port.NoteLevel(g.state.Level)
	keyed := ss.checkKeys(g, sub)
	sub.proposeKey(g)
	switch {
	case sub.NeedsEpoch() && !sub.finished && g.succession.beginEpoch(g):
	case want == grouplog.LevelBase || r.granted || sub.finished:
	case g.state.Level < want:
		g.raiseUnsurveyed(&r.raising, want)
	case keyed:
		r.granted = true
		sub.port.Admit()
		ss.openSession(g, sub)
	}
}

// levelQuery proposes a level for a running subscription, which repeats it until the group has that level.
type levelQuery struct {
	from *subscription.Subscription
	want grouplog.Level
}

func (q levelQuery) serve(g *Replica, reply func(*api.UpgradeError, error)) {
	var blocked *api.UpgradeError
	if sub := g.sessions.of(q.from); sub != nil && g.isRunning() && g.state.Level < q.want {
		blocked = sub.level.raise(g, q.want)
	}
	reply(blocked, nil)
}

// WantedLevel asks for the highest feature level that the replica's subscriptions need.
type WantedLevel struct{}

func (WantedLevel) serve(g *Replica, reply func(grouplog.Level, error)) {
	want := grouplog.LevelBase
	for _, sub := range g.sessions.subs {
		want = max(want, sub.Level())
	}
	reply(want, nil)
}

// raiseForJoiner has the leader of a new structure propose the level that a joiner's subscription would propose a
// round trip later. If that fails, the subscription finds out why.
func (g *Replica) raiseForJoiner(want grouplog.Level) {
	if !g.state.BaseSet && g.state.Level < want {
		_ = new(levelRequest).raise(g, want)
	}
}

// takeRaise reports whether to propose a raise now. A replica that is not current proposes none, because its
// applied membership may be long out of date.
func (g *Replica) takeRaise(raising *retry.Backoff) bool {
	if g.lead == raft.None || !g.isMember() || g.catchingUp {
		return false
	}
	knowsTerm := g.state.Term == g.rn.term() || g.isFirstLeader()
	return knowsTerm && raising.Take(g.now, g.host.TickInterval/2)
}

// raiseUnsurveyed proposes a level up to grouplog.MinPeerLevel from time to time. No node can prevent that, but
// the log applies only a raise that lists every member.
func (g *Replica) raiseUnsurveyed(raising *retry.Backoff, want grouplog.Level) {
	if !g.takeRaise(raising) {
		return
	}
	nodes := hostenv.NodesOf(g.state.Members)
	for _, intent := range g.state.Intents {
		nodes = append(nodes, intent.Node)
	}
	proposeOrRetry(g, grouplog.KindFeatureLevel, g.state.Raise(want, nodes...))
}

// raise proposes a level from time to time, or returns the nodes that prevent it.
func (r *levelRequest) raise(g *Replica, want grouplog.Level) *api.UpgradeError {
	if want <= grouplog.MinPeerLevel {
		g.raiseUnsurveyed(&r.raising, want)
		return nil
	}
	if !g.takeRaise(&r.raising) {
		return nil
	}
	raise, blocked := surveyLevel(g.host.Env, g.state, want)
	sched.TrackSince(&r.unknownSince, len(blocked.Unknown) > 0, g.now)
	switch {
	case len(blocked.Nodes) > 0 || len(blocked.Unknown) > 0 && g.now.Sub(r.unknownSince) >= unknownLevelWait:
		r.raising = retry.Backoff{} // nothing was proposed, so the next caller need not wait
		return blocked
	case len(blocked.Unknown) == 0:
		proposeOrRetry(g, grouplog.KindFeatureLevel, raise)
	}
	return nil
}

// surveyLevel sorts the group's nodes by whether they support a level.
func surveyLevel(env *hostenv.Env, st *grouplog.State, want grouplog.Level) (*grouppb.FeatureLevel, *api.UpgradeError) {
	raise, blocked := st.Raise(want), &api.UpgradeError{Structure: st.Group.Structure}
	for _, node := range hostenv.NodesOf(st.Members) {
		switch level, known := env.LevelOf(node); {
		case !known && isAwayLearner(env, st, node):
			raise.Nodes = append(raise.Nodes, node[:])
		case !known:
			blocked.Unknown = append(blocked.Unknown, node.String())
		case level < want:
			blocked.Nodes = append(blocked.Nodes, node.String())
		default:
			raise.Nodes = append(raise.Nodes, node[:])
		}
	}
	for _, intent := range st.Intents {
		if level, _ := env.LevelOf(intent.Node); level >= want {
			raise.Nodes = append(raise.Nodes, intent.Node[:])
		}
	}
	return raise, blocked
}

// isAwayLearner reports whether a node holds a learner that only stays as its site's last copy. Without it the
// raise would go ahead, so it must not block one. If its build is too old, it stops at the raise and is replaced.
func isAwayLearner(env *hostenv.Env, st *grouplog.State, node id.Node) bool {
	r, _ := st.ReplicaOn(node)
	return env.Sites()[node] != "" && slices.Contains(st.Conf.GetLearners(), uint64(r)) && !isLive(node, env.LiveNodes())
}

// admitEntry decides whether a proposal goes to Raft, and stamps it if this replica leads.
func (d *leaderDuties) admitEntry(g *Replica, data []byte) bool {
	kind, _, _ := grouplog.EntryKind(data) // proposals were checked on arrival
	if kind == grouplog.KindSessionOpen {
		if g.followImport(); g.holdsSessions() {
			return false
		}
	}
	switch {
	case !g.isLeader(): // Raft forwards it, unless this step has just won an election
		return kind < grouplog.KindFeatureLevel || g.rn.BasicStatus().RaftState != raft.StateLeader
	case kind.Level() > g.state.Level:
		return false
	case kind == grouplog.KindFeatureLevel:
		return d.mayRaise(g, data) && timingOf(g).stamp(g, kind, data)
	case g.state.Level > grouplog.LevelBase:
		return timingOf(g).stamp(g, kind, data)
	}
	grouplog.StampClock(data, d.clock(g))
	return true
}

// mayRaise reports whether every replica that would receive a raise can read it.
func (d *leaderDuties) mayRaise(g *Replica, data []byte) bool {
	var m grouppb.FeatureLevel
	stable := (g.isFirstLeader() || g.state.Term == g.rn.term() && g.state.Index >= d.lastConfEntry) && !d.changePending(g.now)
	return stable && grouplog.DecodeRecord(data, &m) == nil && g.state.MayRaise(&m) && !g.state.DropsVoterList(&m)
}

// eligibleNodes marks the nodes that are too old for the group, so that placement passes over them.
func eligibleNodes(env *hostenv.Env, want grouplog.Level, nodes []api.Node) []api.Node {
	if want <= grouplog.MinPeerLevel {
		return nodes
	}
	return withoutVotes(nodes, func(node id.Node) bool {
		level, known := env.LevelOf(node)
		return known && level < want
	})
}

// withoutVotes returns a copy of nodes in which the unfit ones are non-voting.
func withoutVotes(nodes []api.Node, unfit func(id.Node) bool) []api.Node {
	nodes = slices.Clone(nodes)
	for i, n := range nodes {
		nodes[i].NonVoting = unfit(n.ID) || n.NonVoting
	}
	return nodes
}

// level2Record is a record that the group needs, and that needs feature level 2.
type level2Record struct{ raising, proposing retry.Backoff }

// propose proposes the record from time to time, or first the raise.
func (r *level2Record) propose(g *Replica, kind grouplog.Kind, body grouplog.Record) {
	if g.state.Level < grouplog.Level2 {
		g.raiseUnsurveyed(&r.raising, grouplog.Level2)
		return
	}
	if g.lead != raft.None && r.proposing.Take(g.now, g.host.TickInterval/2) {
		proposeOrRetry(g, kind, body)
	}
}
