package subscription

import (
	"context"
	"time"
)

// noReplicaPatience is how long a subscription waits for a replica before it counts as having no quorum.
// A leader that can be reached grants one within a few round trips.
const noReplicaPatience = 10 * time.Second

// QuorumContext implements raftgroup.Subscription.QuorumContext, which has the contract.
func (s *Subscription) QuorumContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return s.quorum.Guard(ctx)
}

// NoteQuorum says whether the replica has ceased to follow a quorum.
func (p Port) NoteQuorum(lost bool) { p.s.quorum.Set(lost) }

// NoteNoReplica is called regularly while the subscription waits for a replica.
func (s *Subscription) NoteNoReplica(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.source() != nil:
	case s.noReplicaSince.IsZero():
		s.noReplicaSince = now
	case now.Sub(s.noReplicaSince) >= noReplicaPatience:
		s.quorum.Set(true)
	}
}
