package replica

import (
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// refuseSnapshot proposes that the subscription will not produce the requested snapshot, until the log has that refusal.
func (s *Session) refuseSnapshot(g *Replica) {
	request, failed := g.state.Request, s.port.FailedMake()
	isAsked := request != nil && request.Session == s.prop.Session && !g.store.refusals.IsRefused(g.state)
	if !isAsked || failed < request.Index || failed == subscription.NeverMakes {
		s.refusing = retry.Backoff{}
	} else if s.refusing.Take(g.now, openRetry) {
		refusal := &grouppb.SnapshotRefusal{Session: request.Session, Index: request.Index, Incomplete: s.port.DeclinedMake() == request.Index}
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Refusal: refusal})
	}
}

// followRefusals asks the next subscriber after one has refused a snapshot.
func (g *Replica) followRefusals() {
	refusals := &g.store.refusals
	refuser := refusals.LastRefuser(g.state)
	if refuser == 0 || g.catchingUp || g.state.Deleted {
		return
	}
	facts, candidates := g.snapshotFacts(), g.leader.candidates(g, g.host.LiveNodes())
	refusals.NotePressure(facts, candidates)
	if g.isLeader() || g.sessions.bySession[refuser] != nil {
		g.carryOut(refusals.Continue(facts, candidates, rebalance.ChangeRetry))
	}
}
