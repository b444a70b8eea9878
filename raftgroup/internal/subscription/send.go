package subscription

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/fault/quorum"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Send implements raftgroup.Subscription.Send, which has the contract.
func (ps *Proposals) Send(ctx context.Context, change []byte) error {
	return ps.offer(ctx, grouplog.Proposal{Payload: change})
}

// ProposeInSession implements raftgroup.Subscription.ProposeInSession, which has the contract.
func (ps *Proposals) ProposeInSession(ctx context.Context, session api.SessionID, change []byte) (any, error) {
	forResult := ctx
	if deadline, isLimited := quorum.CommitDeadline(ctx); isLimited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	if err := ps.awaitSpace(ctx); err != nil {
		return nil, ps.proposalError(change, err)
	}
	ps.callers.Add(1)
	defer ps.callers.Add(-1)
	r := ps.newReply()
	if err := ps.offer(ctx, grouplog.Proposal{Payload: change, Waiter: r, OnlyIn: uint64(session)}); err != nil {
		return nil, err
	}
	isLate := ps.env.Tasks.Await(ctx, r.done) != nil
	if isLate && forResult.Err() == nil && ps.progress.isSettled(r) {
		ctx = forResult
		isLate = ps.env.Tasks.Await(ctx, r.done) != nil
	}
	gaveUp := isLate && ps.abandon(r)
	if r.counted {
		ps.callerReturns()
	}
	if gaveUp {
		return nil, ps.unknownOutcome(ctx, change)
	}
	result, err := r.take(&ps.env.Replies)
	if err != nil {
		err = ps.concealCommit(change, err)
	}
	return result, err
}

// unknownOutcome is the error for a caller whose context has ended. Its bytes are its receiver's, and the window may
// still hold the change. The context's cause is not wrapped: under an errgroup it says what became of another change.
func (ps *Proposals) unknownOutcome(ctx context.Context, change []byte) error {
	return ps.proposalError(bytes.Clone(change), ps.explainLeaderless(fmt.Errorf("%w: %w", api.ErrOutcomeUnknown, ctx.Err())))
}

// offer puts a proposal into the inbox when there is room for it in the window.
func (ps *Proposals) offer(ctx context.Context, p grouplog.Proposal) error {
	if err := ps.checkProposal(p.Payload); err != nil {
		return ps.proposalError(p.Payload, err)
	}
	if ctx.Err() != nil || !ps.windowBytes.tryAcquire(p.Cost()) && !ps.awaitRoom(ctx, p.Cost()) {
		why := ps.progress.why()
		if ctx.Err() != nil {
			why = ps.explainLeaderless(ctx.Err())
		}
		return ps.proposalError(p.Payload, neverCommitted(why))
	}
	if !ps.enqueue(p) {
		return ps.proposalError(p.Payload, neverCommitted(ps.progress.why()))
	}
	return nil
}

// checkProposal says what is wrong with a proposal, if anything is.
func (ps *Proposals) checkProposal(p []byte) error {
	switch {
	case p == nil:
		return api.ErrNilProposal
	case len(p) > ps.cfg.MaxProposal:
		return fmt.Errorf("%w: %d bytes, the limit is %d", api.ErrProposalTooLarge, len(p), ps.cfg.MaxProposal)
	}
	return nil
}

// enqueue puts a proposal that holds room in the window into the inbox. If the subscription takes no more
// proposals, it frees that room and returns false.
func (ps *Proposals) enqueue(p grouplog.Proposal) bool {
	ps.mu.Lock()
	if ps.sealed.Load() || ps.gone || isClosed(ps.proposalsEnded) {
		ps.mu.Unlock()
		ps.windowBytes.release(p.Cost())
		return false
	}
	ps.inbox = append(ps.inbox, p)
	ps.enqueued++
	wake := len(ps.inbox) == 1 && !ps.gatherLocked() // behind other changes, a step is on its way already
	ps.mu.Unlock()
	if wake && p.Waiter != nil {
		ps.yieldToCallers()
	}
	if wake {
		ps.wakeInTurn()
	}
	return true
}

// awaitRoom waits for room in the window, until ctx or the subscription ends.
func (ps *Proposals) awaitRoom(ctx context.Context, n int64) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ps.progress.ctx, cancel)()
	return ps.windowBytes.acquire(n, ps.proposalsEnded, ctx.Done())
}

// concealCommit replaces the ErrNoResult of a subscription that has ended, if reads may still miss the change.
func (ps *Proposals) concealCommit(change []byte, err error) error {
	ended := errors.Is(err, api.ErrNoResult) && err != api.ErrNoResult //nolint:errorlint // delivery has passed a change with the bare error
	if !ended || ps.hiddenFor(ps.owed.Load()) == 0 {
		return err
	}
	return ps.proposalError(change, fmt.Errorf("%w: %w", api.ErrOutcomeUnknown, ps.progress.why()))
}
