package raftgroup

import (
	"context"
	"sync"

	"github.com/copycat-replication/copycat/id"
)

// AwaitProposals precedes Close or Vacate. It gives the changes that were sent before the call time to commit, until ctx ends.
// It passes each subscription's structure to wait, with a channel that closes when those changes are committed or
// reported. wait may return earlier, as for a structure without a quorum.
func (h *Host) AwaitProposals(ctx context.Context, wait func(context.Context, id.Structure, <-chan struct{})) {
	h.mu.Lock()
	subs := h.subscribers.inOrderLocked()
	h.mu.Unlock()

	var waiting sync.WaitGroup
	defer waiting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	settled := make([]chan struct{}, len(subs))
	for i, s := range subs {
		if s.Proposals().MayHavePending() || s.BeginLastRound() {
			settled[i] = make(chan struct{})
			waiting.Go(func() {
				defer close(settled[i])
				s.AwaitSettled(ctx)
			})
		}
	}
	for i, s := range subs {
		if settled[i] != nil {
			wait(ctx, s.Config().Structure, settled[i])
		}
	}
}
