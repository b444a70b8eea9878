package subscription

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// leaveGroup takes the subscription off its group and the host. Proposals that are
// left (a shutdown leaves some, and the want of a replica) are reported.
func (s *Subscription) leaveGroup() {
	s.mu.Lock()
	s.gone = true // an attach may still be on its way: it must not touch what is ours from here on
	g := s.source()
	s.mu.Unlock()
	s.owner.Unqueue()
	if g != nil {
		select {
		case <-g.Detach(s):
		case <-s.env.WorkersDone: // the workers have ended: nobody steps the group any more
		}
	}
	_ = s.awaitVisible(context.Background(), s.owed.Load()) // the end reveals which proposals have committed
	s.rejectRest()
}

// rejectRest reports what nobody will propose any more.
func (s *Subscription) rejectRest() {
	s.mu.Lock()
	left := s.inbox
	s.inbox = nil
	s.mu.Unlock()
	s.prop.Abandon(s.settle)
	for _, p := range left {
		s.reportUncommitted(p, fmt.Errorf("%w: %w", api.ErrNeverCommitted, s.why()))
	}
	if s.unwatchKeyring != nil {
		s.unwatchKeyring()
	}
	if s.machine != nil {
		s.machine.end()
	}
}

// drainWithoutGroupLocked has a subscription without a group that was unsubscribed, and
// whose proposals are all settled, drain: what is owed to it is known. What is
// not settled is settled by the next group that it gets.
func (s *Subscription) drainWithoutGroupLocked() {
	if s.sealed && len(s.inbox) == 0 && !s.unsettled && s.cause == nil {
		s.drained(s.owed.Load())
	}
}

// IsGone reports whether no group may take the subscription on any more.
func (s *Subscription) IsGone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone
}

// expectsNoReplica reports whether a subscription that ends, and has no replica that
// runs, cannot count on another one: its structure is gone, none is got for its
// sake, or this node's log takes none any more. Until then one is got for it as
// for any other.
func (s *Subscription) expectsNoReplica() bool {
	s.mu.Lock()
	leaves, gone := s.sealed || s.cause != nil || s.stopped, s.cause != nil || s.stopped
	s.mu.Unlock()
	return leaves && (gone || s.cfg.Passive || s.env.LogHasFailed())
}

// strandedTries is how often a stranded subscription tries to read what the disk refuses, with
// pauses of baseRetry: other replicas may have it (replica/repair.go).
const strandedTries = 30

// isStranded reports whether a subscription that ends has no replica that runs, and expects none.
func (s *Subscription) isStranded() bool {
	g := s.source()
	return (g == nil || g.Status().Failed) && s.expectsNoReplica()
}

// drained tells delivery where its last commit is.
func (s *Subscription) drained(index uint64) {
	s.drainAt.Store(index + 1)
	s.Notify()
}

// Shut begins the end of a subscription whose host shuts down.
func (s *Subscription) Shut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopped {
		s.stopped = true
		close(s.stop)
		if s.cause == nil {
			close(s.proposalsEnded)
		}
		s.abandonLaterLocked()
		s.Notify()
	}
}

// Dismiss ends a subscription whose structure is gone: no proposal is taken any
// more, and delivery ends behind index.
func (s *Subscription) Dismiss(cause error, index uint64) {
	s.mu.Lock()
	first := s.cause == nil
	if first {
		s.cause = cause
		if !s.stopped {
			close(s.proposalsEnded)
		}
	}
	s.mu.Unlock()
	if first {
		s.EndLease(cause)
		s.errs.end(cause)
		s.drained(index)
	}
}

// Dismissed reports whether Dismiss was called.
func (s *Subscription) Dismissed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cause != nil
}

// why says why proposals are not taken any more.
func (s *Subscription) why() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil {
		return s.cause
	}
	return api.ErrClosed
}
