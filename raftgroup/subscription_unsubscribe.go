package raftgroup

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
)

// leaveGroup takes the subscription off its group and the host. Proposals that are
// left (a shutdown leaves some, and the want of a replica) are reported.
func (s *Subscription) leaveGroup() {
	s.mu.Lock()
	s.gone = true // an attach may still be on its way: it must not touch what is ours from here on
	g := s.group.Load()
	s.mu.Unlock()
	s.host.unqueue(s)
	gone := make(chan struct{})
	if g != nil && g.call(func() { defer close(gone); g.detach(s) }) {
		select {
		case <-gone:
		case <-s.host.workersDone: // the workers have ended: nobody steps the group any more
		}
	}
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
		s.reportUncommitted(p, fmt.Errorf("%w: %w", ErrNeverCommitted, s.why()))
	}
	if s.machine != nil {
		s.machine.end()
	}
}

// clearGroup notes that its group was removed; false after the subscription's end: what is in
// its window is not the group's any more. Runs in that group's last step.
func (s *Subscription) clearGroup() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone {
		return false
	}
	s.group.Store(nil)
	s.unsettled = s.prop.Unsettled() > 0
	s.drainWithoutGroupLocked()
	s.notify()
	return true
}

// drainWithoutGroupLocked has a subscription without a group that was unsubscribed, and
// whose proposals are all settled, drain: what is owed to it is known. What is
// not settled is settled by the next group that it gets.
func (s *Subscription) drainWithoutGroupLocked() {
	if s.sealed && len(s.inbox) == 0 && !s.unsettled && s.cause == nil {
		s.drained(s.owed.Load())
	}
}

// isGone reports whether no group may take the subscription on any more.
func (s *Subscription) isGone() bool {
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
	return leaves && (gone || s.cfg.Passive || s.host.logHasFailed())
}

// strandedTries is how often a stranded subscription tries to read what the disk refuses, with
// pauses of baseRetry: other replicas may have it (replica_entryrepair.go).
const strandedTries = 30

// isStranded reports whether a subscription that ends has no replica that runs, and expects none.
func (s *Subscription) isStranded() bool {
	g := s.group.Load()
	return (g == nil || g.status.Load().Failed) && s.expectsNoReplica()
}

// draining reports whether the propose channel was closed and all of it taken.
func (s *Subscription) draining() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sealed && len(s.inbox) == 0
}

// drained tells delivery where its last commit is.
func (s *Subscription) drained(index uint64) {
	s.drainAt.Store(index + 1)
	s.notify()
}

// shut begins the end of a subscription whose host shuts down.
func (s *Subscription) shut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopped {
		s.stopped = true
		close(s.stop)
		if s.cause == nil {
			close(s.proposalsEnded)
		}
	}
}

// dismiss ends a subscription whose structure is gone: no proposal is taken any
// more, and delivery ends behind index.
func (s *Subscription) dismiss(cause error, index uint64) {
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
		s.errs.end(cause)
		s.drained(index)
	}
}

func (s *Subscription) dismissed() bool {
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
	return ErrClosed
}

// checkLife is not nil if a group is of another life of the structure than the
// one that the subscription began with.
func (s *Subscription) checkLife(g id.Group) error {
	switch first := s.firstBirth.Load(); {
	case s.incarnation == id.Incarnation{} && first != 0 && first < g.Incarnation.Birth:
		return ErrDeleted
	case s.incarnation == id.Incarnation{} || s.incarnation == g.Incarnation:
		return nil
	case s.incarnation.Birth == g.Incarnation.Birth:
		return ErrRebuilt
	}
	return ErrDeleted
}
