package subscription

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

func TestEndWaitsForAbandonedProposalsOnlyWithAQuorum(t *testing.T) {
	for name, c := range map[string]struct{ hasQuorum, hasSend, drains bool }{
		"with a quorum":    {hasQuorum: true},
		"without a quorum": {drains: true},
		"beside a Send":    {hasSend: true},
	} {
		for _, hasReplica := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				s, port := New(hostenv.New(hostenv.Config{}), quietOwner{}, api.SubscriptionConfig{Machine: struct{ api.StateMachine }{}})
				ps, now := s.Proposals(), time.Now()
				waiter := ps.newReply()
				ps.enqueue(grouplog.Proposal{Payload: []byte("proposed"), Waiter: waiter})
				if c.hasSend {
					ps.enqueue(grouplog.Proposal{Payload: []byte("sent")})
				}
				port.TakeInbox(now)
				port.Window().Accepted(1, now)
				ps.abandon(waiter)
				port.NoteQuorum(!c.hasQuorum)
				var drained bool
				if hasReplica {
					ps.sealed.Store(true)
					port.TakeInbox(now)
					drained = port.IsDrained()
				} else {
					port.ClearGroup()
					ps.seal()
					ps.ExpireWithoutGroup(now)
					drained = s.leaving()
				}
				if drained != c.drains {
					t.Errorf("%s, with a replica %t: drained is %t", name, hasReplica, drained)
				}
			})
		}
	}
}

func TestProposalThatNeverHadAReplicaIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := New(hostenv.New(hostenv.Config{}), quietOwner{}, api.SubscriptionConfig{Machine: struct{ api.StateMachine }{}})
		ps := s.Proposals()
		waiter := ps.newReply()
		ps.enqueue(grouplog.Proposal{Payload: []byte("proposed"), Waiter: waiter})
		ps.abandon(waiter)
		ps.seal()
		if ps.ExpireWithoutGroup(time.Now()); !s.leaving() {
			t.Error("the subscription still waits")
		}
	})
}

// A stopped replica reports unknown outcomes while its session can still commit them.
func TestReadWaitsUntilAnAbandonedSessionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, port := New(hostenv.New(hostenv.Config{}), quietOwner{}, api.SubscriptionConfig{Machine: struct{ api.StateMachine }{}})
		port.AbandonSession()
		port.AbandonSession()
		settled := make(chan error, 1)
		go func() { settled <- s.Reads().awaitAbandoned() }()
		if synctest.Wait(); len(settled) > 0 {
			t.Fatal("the read did not wait")
		}
		port.SessionReplaced()
		if err := <-settled; err != nil {
			t.Fatal(err)
		}
	})
}
