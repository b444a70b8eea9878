package subscription

import (
	"context"

	"github.com/copycat-replication/copycat/internal/fault/quorum"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// Flush implements raftgroup.Subscription.Flush, which has the contract.
func (ps *Proposals) Flush(ctx context.Context) {
	if ps.pump != nil && !ps.manual {
		ps.pump.flush(ctx)
	}
}

// MayHavePending reports whether AwaitSettled could have to wait. A pump may hold a change that is not counted yet.
func (ps *Proposals) MayHavePending() bool {
	return ps.pump != nil || ps.settled.Load() < ps.countEnqueued()
}

func (ps *Proposals) countEnqueued() uint64 {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.enqueued
}

// AwaitSettled waits until the changes that were sent before the call are committed or reported, and a digest covers them.
// It returns earlier if ctx ends, or if the subscription is known to have no quorum.
func (s *Subscription) AwaitSettled(ctx context.Context) {
	ctx, stop := s.QuorumContext(quorum.Require(ctx))
	defer stop()
	ps := &s.proposals
	ps.Flush(ctx)
	sent := ps.countEnqueued()
	for range pace.Backoff(ctx, firstPoll, lastPoll) {
		if ps.settled.Load() >= sent {
			break
		}
	}
	if g := s.source(); g != nil && ctx.Err() == nil && s.BeginLastRound() {
		g.AwaitLastRound(ctx, s)
	}
}
