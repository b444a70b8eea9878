package snapkeeper

import (
	"cmp"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// makerLag is how many entries the delivery of a session may be behind for it to be asked before others are.
const makerLag = 256

// Turn is how far the search for the producer of one snapshot has come.
type Turn struct {
	Attempt uint32
	Before  uint64 // the session that was asked in vain in the attempt before; 0: none
	// WasAsked reports whether a session has had a request for this snapshot. It may be nil at the first attempt.
	WasAsked func(session uint64) bool
}

// Candidates says what a leader knows of the sessions that could produce a snapshot.
type Candidates struct {
	Nodes    []api.Node                                     // the live ones
	Lag      func(session uint64) (entries uint64, ok bool) // of a session on this node; see chooseMaker
	IsUnwell func(id.Node) bool
}

func (c Candidates) withReplica(st *grouplog.State) []api.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n api.Node) bool { _, here := st.ReplicaOn(n.ID); return !here })
}

// trustedSessions lists the live sessions whose snapshot the group would adopt, oldest first.
func trustedSessions(st *grouplog.State) []*grouplog.Session {
	return slices.DeleteFunc(st.Sessions.Sorted(), func(s *grouplog.Session) bool { return !IsTrusted(st, s.ID) })
}

// IsTrusted reports whether a session is live, and the group would adopt its snapshot.
func IsTrusted(st *grouplog.State, session uint64) bool {
	s := st.Sessions.Live[session]
	return s != nil && !s.IsProxy() && !st.Digests.IsOutvoted(session) && !st.NeedsWitness(session)
}

// NeedsLastSnapshot reports whether a node that shuts down should produce a snapshot first: one is due, it cannot be
// postponed, and none of the other live nodes runs a producer.
func NeedsLastSnapshot(st *grouplog.State, self id.Node, nodes []api.Node) bool {
	if !st.SnapshotDue() || st.MayPostponeSnapshot(st.Announced.Ref.Size) {
		return false
	}
	return !slices.ContainsFunc(trustedSessions(st), func(s *grouplog.Session) bool { return s.Node != self && isRunning(s, nodes) })
}

// isRunning reports whether a session's process is among the nodes.
func isRunning(s *grouplog.Session, nodes []api.Node) bool {
	return slices.ContainsFunc(nodes, func(n api.Node) bool { return n.ID == s.Node && n.Incarnation == s.Incarnation })
}

// ChooseProducer picks a session that is to make a snapshot. It needs a replica on its node: otherwise its subscription
// may be waiting for one, or have ended.
func ChooseProducer(st *grouplog.State, self id.Node, c Candidates, turn Turn) (uint64, bool) {
	return chooseMaker(trustedSessions(st), c.withReplica(st), self, turn, c.Lag, c.IsUnwell)
}

// ShouldReplaceProducer reports whether the node of the pending request's producer is unwell, and a session on
// another node may still produce the snapshot. The log would otherwise grow for the whole of the producer's time.
func ShouldReplaceProducer(st *grouplog.State, c Candidates, refusals *Refusals) bool {
	producer := st.Sessions.Live[st.Request.Session]
	if producer == nil || !c.IsUnwell(producer.Node) {
		return false
	}
	nodes := c.withReplica(st)
	return slices.ContainsFunc(trustedSessions(st), func(s *grouplog.Session) bool {
		return isRunning(s, nodes) && !c.IsUnwell(s.Node) && !refusals.HasRefused(s.ID)
	})
}

// chooseMaker picks a live session: those on the leader's own node that keep up
// with the log first, then those of other nodes, then the rest of its own; one further with each attempt.
// But each node has its turn before any has a second one: what keeps one session from making a snapshot
// is often its node. Those of nodes that are unwell are asked only if there is no other one. lag tells how many entries the delivery
// of a session on this node is behind, and no if it is about to end: who is not
// reading would keep everybody waiting.
func chooseMaker(sessions []*grouplog.Session, nodes []api.Node, self id.Node, turn Turn, lag func(session uint64) (entries uint64, ok bool), unwell func(id.Node) bool) (uint64, bool) {
	type candidate struct {
		session uint64
		node    id.Node
		turn    int // of its node
		rank    int
		lag     uint64
	}
	var live, spare []candidate
	for _, s := range sessions {
		if !isRunning(s, nodes) {
			continue
		}
		c := candidate{session: s.ID, node: s.Node, rank: 1}
		if s.Node == self {
			behind, ok := lag(s.ID)
			c.lag = behind
			if c.rank = 0; !ok || behind > makerLag {
				c.rank = 2
			}
		} else if unwell(s.Node) {
			spare = append(spare, c)
			continue
		}
		live = append(live, c)
	}
	if len(live) == 0 || len(live) == 1 && live[0].session == turn.Before {
		live = append(live, spare...)
	}
	if len(live) == 0 {
		return 0, false
	}
	slices.SortStableFunc(live, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.lag, b.lag))
	})
	turns := make(map[id.Node]int)
	for i, c := range live {
		live[i].turn = turns[c.node]
		turns[c.node]++
	}
	slices.SortStableFunc(live, func(a, b candidate) int { return cmp.Compare(a.turn, b.turn) })
	// When a session drops out, those after it move up, and the count of attempts alone would skip one of them.
	isUnasked := func(c candidate) bool {
		return turn.WasAsked != nil && c.session != turn.Before && !turn.WasAsked(c.session)
	}
	if i := slices.IndexFunc(live, isUnasked); i >= 0 {
		return live[i].session, true
	}
	i := int(turn.Attempt) % len(live)
	if live[i].session == turn.Before { // the order has changed, perhaps for the very reason that it has failed
		i = (i + 1) % len(live)
	}
	return live[i].session, true
}
