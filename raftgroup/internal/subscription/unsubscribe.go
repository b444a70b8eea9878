package subscription

import (
	"context"
	"fmt"
)

// Unsubscribe implements raftgroup.Subscription.Unsubscribe, which has the contract.
func (s *Subscription) Unsubscribe(ctx context.Context) error {
	s.proposals.Flush(ctx)
	s.proposals.seal()
	err := awaitClose(ctx, s.commitsClosed)
	if err == nil {
		err = awaitClose(ctx, s.Returned())
	}
	if err != nil {
		return fmt.Errorf("structure %s: unsubscribe: %w", s.cfg.Structure, err)
	}
	s.awaitClosed(ctx)
	return nil
}

// awaitClose waits until done is closed. It returns the error of ctx only if done is still open.
func awaitClose(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
	case <-ctx.Done():
	}
	if isClosed(done) {
		return nil
	}
	return ctx.Err()
}

// leaveGroup takes the subscription off its group and the host. Proposals that are
// left (a shutdown leaves some, and the want of a replica) are reported.
func (s *Subscription) leaveGroup() {
	g := s.proposals.leave()
	s.owner.Unqueue()
	if g != nil {
		select {
		case <-g.Detach(s):
		case <-s.env.WorkersDone: // the workers have ended: nobody steps the group any more
		}
	}
	_ = s.awaitVisible(context.Background(), s.owed.Load()) // the end reveals which proposals have committed
	s.endParts()
}

// endParts answers all who wait for something that does not happen any more.
func (s *Subscription) endParts() {
	s.announceEnd(s.why(), s.Reads().Position())
	s.proposals.rejectRest()
	if s.unwatchKeyring != nil {
		s.unwatchKeyring()
	}
	m := s.machine
	if m == nil {
		return
	}
	m.progress.cancel()
	m.progress.stopped.raise(s.why())
	m.progress.end(s.why())
	m.reads.end()
	s.endSessions()
	if p := s.cfg.Progress; p != nil {
		p.Ended(m.progress.why())
	}
}

// Shut begins the end of a subscription whose host shuts down.
func (s *Subscription) Shut() {
	if s.proposals.shut() {
		s.delivery.shut()
	}
}

// Dismiss ends a subscription whose structure is gone: no proposal is taken any
// more, and delivery ends behind index.
func (s *Subscription) Dismiss(cause error, index uint64) {
	s.announceEnd(cause, s.Reads().Position())
	if s.proposals.dismiss(cause) {
		s.EndLease(cause)
		s.errs.end(cause)
		s.delivery.endAt(index)
	}
}

// Dismissed reports whether Dismiss was called.
func (s *Subscription) Dismissed() bool { return s.cause.Load() != nil }

// finish leaves the group, reports pending proposals and closes the channels.
func (s *Subscription) finish() {
	pump := s.proposals.pump
	if pump != nil {
		pump.halt()
	}
	s.leaveGroup()
	read := s.errs.await()
	// The error channel closes last. It does not wait until buffered commits are read: who
	// reads the errors to their end first would wait for ever.
	s.delivery.closeCommits()
	s.proposals.windowBytes.leavePool() // errors that stay unread must not throttle the other subscriptions
	if read {
		s.errs.await() // to whoever reads: finish does not wait when the host shuts down
	}
	s.errs.seal()
	if s.machine != nil && !read {
		s.errs.release() // who waits for results need not read errors: only those of Send are waited for
	}
	if n := s.finishErrors(); n > 0 {
		s.env.Logger.Warn("errors that nobody read", "structure", s.cfg.Structure.String(), "count", n)
	}
	s.env.Subscriptions.Add(-1)
	s.owner.Remove()
	close(s.ended)
}

// finishErrors returns how many errors were not read in time. Plain channels report late sends on the same channel, and a handle on its own.
func (s *Subscription) finishErrors() uint64 {
	if s.machine != nil {
		return s.errs.finish(s.stop)
	}
	unread := s.errs.drain(s.stop)
	s.CloseErrors(s.errs.channel(), unread)
	return s.errs.dropped.Load() + uint64(len(unread))
}
