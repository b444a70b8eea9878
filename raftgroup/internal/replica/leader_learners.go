package replica

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// Raft takes one membership change at a time, and each takes a commit. So replicas that become ready meanwhile wait
// at the leader, and the next change adds them all. Raft makes that a joint change, in which the voters stay the same,
// and leaves it by itself. Every release applies such a change.

// maxReadyReplicas bounds those that wait. There are no more open replica IDs, but a replica may ask again.
const maxReadyReplicas = 2 * grouplog.MaxIntents

// readyReplica is a replica that waits to become a learner.
type readyReplica struct {
	request *grouppb.ReadyRequest
	reply   func(wire.ProtoMessage, error)
	since   time.Time
}

// AddLearner asks the leader to add a replica that has joined.
type AddLearner struct{ Request *grouppb.ReadyRequest }

// serve makes a replica that exists and is seeded a learner of its group.
func (ask AddLearner) serve(g *Replica, reply func(wire.ProtoMessage, error)) {
	d := &g.leader
	switch err := g.requireLeader(); {
	case err != nil:
		reply(nil, err)
	case grouplog.InConf(g.state.Conf, ask.Request.Replica):
		reply(&grouppb.ReadyResponse{}, nil)
	case len(d.ready) >= maxReadyReplicas:
		reply(nil, errChangeInFlight(g))
	default:
		g.raiseForJoiner(grouplog.Level(ask.Request.WantedLevel))
		d.ready = append(d.ready, readyReplica{ask.Request, reply, g.now})
		g.quietness.wakeUp(g, id.Node{}) // ticks end the wait
		d.addLearners(g)
	}
}

func errChangeInFlight(g *Replica) error {
	return fmt.Errorf("group %s: %w: another membership change is under way", g.key, api.ErrBusy)
}

// membershipSettled follows the step that applied a membership change: Raft then takes the next one.
type membershipSettled struct{}

func (membershipSettled) handle(g *Replica) { g.leader.addLearners(g) }

// refuseReady answers all replicas that wait.
func (d *leaderDuties) refuseReady(err error) {
	for _, r := range d.ready {
		r.reply(nil, err)
	}
	d.ready = nil
}

// addLearners proposes one change for the replicas that wait, unless another change is in flight.
func (d *leaderDuties) addLearners(g *Replica) {
	if len(d.ready) == 0 {
		return
	}
	if err := g.requireLeader(); err != nil {
		d.refuseReady(err)
		return
	}
	if d.changePending(g.now) || grouplog.IsJoint(g.state.Conf) {
		if g.now.Sub(d.ready[0].since) >= g.host.CallTimeout/2 {
			d.refuseReady(errChangeInFlight(g))
		}
		return
	}
	batch := slices.DeleteFunc(d.ready, func(r readyReplica) bool { return d.answerWithoutChange(g, r) })
	if d.ready = nil; len(batch) > 0 {
		d.proposeLearners(g, batch)
	}
}

// answerWithoutChange answers a replica that is a member already or cannot become one, and reports whether it has.
func (d *leaderDuties) answerWithoutChange(g *Replica, r readyReplica) bool {
	first, err := g.store.FirstIndex()
	switch replica := r.request.Replica; {
	case grouplog.InConf(g.state.Conf, replica):
		r.reply(&grouppb.ReadyResponse{}, nil)
	case !g.state.MayAdd(replica):
		d.refuseReplica(g, replica, "its ID was abandoned", r.reply)
	case err != nil:
		r.reply(nil, err)
	case first > r.request.Index+1:
		d.refuseReplica(g, replica, fmt.Sprintf("the log begins at %d, it needs it from %d", first, r.request.Index+1), r.reply)
	default:
		return false
	}
	return true
}

// proposeLearners proposes the change, and answers the replicas when it is applied.
func (d *leaderDuties) proposeLearners(g *Replica, batch []readyReplica) {
	done := func(o grouplog.Outcome, err error) {
		if err == nil && !o.OK {
			err = fmt.Errorf("group %s: the membership change had no effect", g.key)
		}
		for _, r := range batch {
			if err == nil && g.leadsNow() {
				g.rn.probeAfter(r.request.Replica, r.request.Index, g.log)
			}
			r.reply(&grouppb.ReadyResponse{}, err)
		}
	}
	cc := new(raftpb.ConfChangeV2)
	for _, r := range batch {
		repeated := slices.ContainsFunc(cc.Changes, func(c *raftpb.ConfChangeSingle) bool { return c.GetNodeId() == r.request.Replica })
		if !repeated {
			cc.Changes = append(cc.Changes, planner.SingleChange(raftpb.ConfChangeAddLearnerNode, id.Replica(r.request.Replica)))
		}
	}
	d.changeLearners(g, cc, done)
}

// changeLearners proposes a change that a caller waits for, and calls done when it is applied. The change must only add
// or remove learners, which affects no quorum. Every change of the voters is the planner's decision.
func (d *leaderDuties) changeLearners(g *Replica, cc *raftpb.ConfChangeV2, done func(grouplog.Outcome, error)) {
	var nonce [16]byte
	if err := g.host.ReadRandom(nonce[:]); err != nil {
		done(grouplog.Outcome{}, err)
		return
	}
	g.records.awaitRecord(g, nonce, func() error { return d.proposeConf(g, cc, nonce) }, done)
}
