package replica

import (
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// refuseSnapshot proposes that the subscription will not produce the requested snapshot, until the log has that refusal.
func (s *Session) refuseSnapshot(g *Replica) {
	if refusal := s.dueRefusal(g); refusal == nil {
		s.refusing = retry.Backoff{}
	} else if s.refusing.Take(g.now, openRetry) {
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Refusal: refusal})
	}
}

// dueRefusal returns the refusal that the log lacks, or nil. An incomplete copy that withholds its digest also refuses
// once without being asked, so that the producer does not wait for its vote.
func (s *Session) dueRefusal(g *Replica) *grouppb.SnapshotRefusal {
	request, session, failed := g.state.Request, s.prop.Session, s.port.FailedMake()
	switch {
	case request == nil || session == 0 || failed == subscription.NeverMakes:
	case request.Session != session:
		if s.port.AbstainedAt() == request.Index && !g.store.refusals.HasRefused(session) {
			return &grouppb.SnapshotRefusal{Session: session, Index: request.Index, Incomplete: true}
		}
	case g.store.refusals.IsRefused(g.state):
	case failed >= request.Index, s.port.HasSkippedMake(request.Index) && g.snaps.Unannounced().Maker != session:
		return &grouppb.SnapshotRefusal{Session: session, Index: request.Index, Incomplete: s.port.DeclinedMake() == request.Index}
	}
	return nil
}

// followRefusals asks the next subscriber after one has refused a snapshot.
func (g *Replica) followRefusals() {
	refusals := &g.store.refusals
	refuser := refusals.LastRefuser(g.state)
	if refuser == 0 || g.catchingUp || g.state.Deleted {
		return
	}
	if g.isLeader() || g.sessions.bySession[refuser] != nil {
		g.carryOut(refusals.Continue(g.snapshotFacts(), g.leader.candidates(g, g.host.LiveNodes()), rebalance.ChangeRetry))
	}
}

// localRefusal says why a subscriber on this node has refused the pending snapshot, if it may lack the state.
func (g *Replica) localRefusal() error {
	if g.store.refusals.LastRefuser(g.state) == 0 {
		return nil
	}
	for _, sub := range g.sessions.subs {
		if cause := sub.port.Refusal(); cause != nil {
			return cause
		}
	}
	return nil
}
