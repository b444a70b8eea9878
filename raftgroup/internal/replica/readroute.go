package replica

import (
	"context"
	"errors"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/commithint"
	"github.com/copycat-replication/copycat/raftgroup/internal/history"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// A voter's ReadIndex request confirms the leader of a small group, but a learner's does not, so the leader needs a
// round trip of its own. A distant learner therefore asks its neighbor, a voter in its data center. The neighbor
// begins an ordinary read after the request has arrived. The result covers everything that was committed before
// that read began, and so before the learner's did.

// maxForwardedReads bounds a node's reads for its neighbors, which must leave room for its other RPCs.
const maxForwardedReads = 256

// readRoute is the result of a read that begins on this replica, or says where to get it.
type readRoute struct {
	point        subscription.ReadPoint // if this replica leads
	at           history.Position       // for the leader to check, if it does not
	neighbor     id.Node                // to be asked before the leader; zero: none
	neverCurrent bool                   // see firstCatchUp
}

func (s source) ReadIndex(ctx context.Context) (subscription.ReadPoint, error) {
	within, cancel := s.g.host.Tasks.Within(ctx, s.g.host.CallTimeout)
	defer cancel()
	return s.g.readBy(within, localRead{})
}

// ServeRead answers the ReadIndex request of another node, as the leader or as that node's neighbor.
func (g *Replica) ServeRead(ctx context.Context, from id.Node, q *grouppb.ReplicaRequest) (subscription.ReadPoint, error) {
	h := g.host
	point, err := Ask(ctx, g, Read{Question: q})
	nl, notLeader := errors.AsType[*wire.NotLeader](err)
	// A request is forwarded only out of the data center that it came from, so at most once.
	if !notLeader || !h.SameDataCenter(from, h.Node) || h.SameDataCenter(nl.Leader, h.Node) {
		return point, err
	}
	defer h.forwardedReads.Add(-1)
	if h.forwardedReads.Add(1) > maxForwardedReads || g.SharedStatus().Learners[id.Replica(q.Replica)] != from {
		return point, err
	}
	return g.readBy(ctx, forwardedRead{history.DecodePosition(q.History)})
}

// readBy begins a read in the step, and follows the route that results.
func (g *Replica) readBy(ctx context.Context, begin Query[readRoute]) (subscription.ReadPoint, error) {
	route, err := Ask(ctx, g, begin)
	nl, notLeader := errors.AsType[*wire.NotLeader](err)
	if !notLeader || nl.Leader.IsZero() {
		return route.point, err
	}
	question := replicaRequest(&g.key, g.self)
	question.Term, question.History = nl.Term, route.at.Encode()
	_, question.Forwarded = begin.(forwardedRead)
	point, err := g.askForReadPoint(ctx, route.neighbor, nl.Leader, question)
	if err == nil && route.neverCurrent {
		g.Post(currentAt(point.Index))
	}
	return point, err
}

// askForReadPoint returns only an index that is committed. The leader may answer early with one that it has hinted. If it
// dies with entries that nobody else has, that index is not reached until others write. So a replica that does not
// reach it soon asks again, for a committed one. Both answers cover the read, so the lower one suffices.
func (g *Replica) askForReadPoint(ctx context.Context, neighbor, leader id.Node, question *grouppb.ReplicaRequest) (subscription.ReadPoint, error) {
	var first, second grouppb.ReadResponse
	question.Early = true
	err := g.host.AskNeighborFirst(ctx, neighbor, leader, wire.MethodRead, question, &first)
	point := subscription.ReadPoint{Index: first.Index, Time: first.Time}
	if err != nil || !first.Hinted || g.cursor.applied.Load() >= first.Index {
		return point, err
	}
	if _, err := Ask(ctx, g, awaitHinted(first.Index)); err == nil {
		return point, nil
	}
	question.Early = false
	if err := g.host.AskNeighborFirst(ctx, neighbor, leader, wire.MethodRead, question, &second); err != nil {
		return subscription.ReadPoint{}, err
	}
	point.Index = min(first.Index, second.Index)
	return point, nil
}

// localRead is a ReadIndex request of a subscription on this node.
type localRead struct{}

func (localRead) serve(g *Replica, reply func(readRoute, error)) {
	g.noteRead(g.self)
	g.reads.readStep(g, withLogTime(g, func(point subscription.ReadPoint, err error) {
		reply(readRoute{point, g.logView().Committed(), g.readNeighbor(), g.record.NeverCurrent}, err)
	}))
}

// forwardedRead is a localRead for a learner that has committed up to a position.
type forwardedRead struct{ theirs history.Position }

func (r forwardedRead) serve(g *Replica, reply func(readRoute, error)) {
	if !g.isRunning() || !votes(g.state.Conf, uint64(g.self)) || g.logView().Lacks(r.theirs) {
		reply(readRoute{}, &wire.NotLeader{})
		return
	}
	localRead{}.serve(g, func(route readRoute, err error) {
		if r.theirs.Index > route.at.Index {
			route.at = r.theirs // this log has both entries, so the leader checks both by the later one
		}
		reply(route, err)
	})
}

// readNeighbor returns the voter through which this replica's reads are faster, or zero.
func (g *Replica) readNeighbor() id.Node {
	if !g.isRunning() || votes(g.state.Conf, uint64(g.self)) || !commithint.TwoVotersSuffice(g.state.Conf) {
		return id.Node{}
	}
	h, leader, voters := g.host, g.state.Members[id.Replica(g.lead)], g.state.Conf.GetVoters()
	followerBeside := func(node id.Node) int {
		return slices.IndexFunc(voters, func(v uint64) bool { return v != g.lead && h.SameDataCenter(node, g.state.Members[id.Replica(v)]) })
	}
	if !h.Silence.IsDistant(leader) || followerBeside(leader) >= 0 {
		return id.Node{} // at most one of the two round trips is long
	}
	if i := followerBeside(h.Node); i >= 0 {
		return g.state.Members[id.Replica(voters[i])]
	}
	return id.Node{}
}

// noteRead records that a member reads, without waking the group.
func (g *Replica) noteRead(by id.Replica) {
	switch {
	case !g.isRunning():
	case g.isLeader():
		g.leader.rebalancer.OnRead(g.state, g.state.Members[by])
	case g.quietness.quiet && votes(g.state.Conf, uint64(g.self)):
		g.host.Watch.NoteUse(g.state.Members[id.Replica(g.lead)])
	}
}
