package replica

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// DismissStopped has a leader remove the learners on NonVoting nodes that have said farewell, and returns when that is
// applied. They otherwise stay for ReplaceAfter, in case their nodes restart. Where pods come and go, there is always
// such a learner, so no Compact could succeed. A node that does return learns of the removal, and erases its replica.
func (g *Replica) DismissStopped(ctx context.Context) error {
	_, err := Ask(ctx, g, dismissal{})
	return err
}

type dismissal struct{}

func (dismissal) serve(g *Replica, reply func(struct{}, error)) {
	done := func(err error) { reply(struct{}{}, err) }
	cc := new(raftpb.ConfChangeV2)
	for _, learner := range g.state.Conf.GetLearners() {
		if r := id.Replica(learner); g.host.SaidFarewell != nil && g.host.SaidFarewell(g.state.Members[r]) {
			cc.Changes = append(cc.Changes, planner.SingleChange(raftpb.ConfChangeRemoveNode, r))
		}
	}
	if err := g.requireLeader(); err != nil || len(cc.Changes) == 0 {
		done(err)
		return
	}
	if g.leader.changePending(g.now) || grouplog.IsJoint(g.state.Conf) {
		done(errChangeInFlight(g))
		return
	}
	g.log.Info("changing the membership", "why", "a Compact removes the learners of nodes that have shut down", "change", cc.Changes)
	g.quietness.wakeUp(g, id.Node{})
	g.leader.changeLearners(g, cc, func(o grouplog.Outcome, err error) {
		if err == nil && !o.OK {
			err = fmt.Errorf("group %s: %w: the membership change had no effect", g.key, api.ErrBusy)
		}
		done(err)
	})
}
