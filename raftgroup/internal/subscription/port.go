package subscription

import (
	"math"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Port is the side of a subscription that belongs to the step of its replica. None of its
// methods blocks or calls user code.
type Port struct{ s *Subscription }

// NeverMakes is Subscription.failedMake of a state machine that has failed.
const NeverMakes = math.MaxUint64

// maxSpareInbox bounds the proposals for which an empty inbox keeps memory until its replica quiesces.
const maxSpareInbox = 8192

// Window returns the pending proposals. A step may use them from Attach until Release or Source.Detach.
func (p Port) Window() *grouplog.Proposer { return &p.s.prop }

// Inbox returns how many proposals wait for TakeInbox, and whether the user has unsubscribed.
func (p Port) Inbox() (proposals int, sealed bool) {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	return len(p.s.inbox), p.s.sealed
}

// Settle reports a proposal's outcome, known at an applied index. cause says why the replica
// commits nothing any more, or is nil.
func (p Port) Settle(f grouplog.Settlement, applied uint64, cause error) {
	p.s.settleAt(f, applied, cause)
}

// Begin starts delivery. It must be called at most once.
func (p Port) Begin() { close(p.s.begin) }

// EndAt ends delivery after an index.
func (p Port) EndAt(index uint64) { p.s.drained(index) }

// SetLastCommit records the number of the last commit of a deleted structure.
func (p Port) SetLastCommit(n uint64) { p.s.lastCommit.Store(n) }

// RetryReads repeats the ReadIndex request in flight, after a leader change.
func (p Port) RetryReads() {
	if m := p.s.machine; m != nil {
		m.reads.askAgain()
	}
}

// Delivered is the index that delivery has reached.
func (p Port) Delivered() uint64 { return p.s.deliveredIndex.Load() }

// CatchingUpFrom is the index of the last snapshot loaded, until delivery has caught up. Then it is 0.
func (p Port) CatchingUpFrom() uint64 { return p.s.catchingUpFrom.Load() }

// FailedMake is the index of the last snapshot request that the subscription failed at, or NeverMakes.
func (p Port) FailedMake() uint64 { return p.s.failedMake.Load() }

// SetGroup notes which group has taken the subscription on; not after its end.
func (p Port) SetGroup(g Source) bool {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.gone {
		s.group.Store(&g)
		s.noReplicaSince = time.Time{}
	}
	return !s.gone
}

// ClearGroup notes that its group was removed; false after the subscription's end: what is in
// its window is not the group's any more. Runs in that group's last step.
func (p Port) ClearGroup() bool {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone {
		return false
	}
	s.group.Store(nil)
	s.unsettled = s.prop.Unsettled() > 0
	s.drainWithoutGroupLocked()
	s.Notify()
	return true
}

// TakeInbox moves the inbox into the window, and withdraws what callers have abandoned. Runs in the step.
func (p Port) TakeInbox(now time.Time) {
	s := p.s
	s.mu.Lock()
	inbox, hasAbandoned := s.inbox, s.hasAbandoned
	s.inbox, s.spare, s.hasAbandoned = s.spare, nil, false
	if s.machine != nil {
		s.machine.gathering.resetLocked()
	}
	s.mu.Unlock()
	if inbox != nil {
		s.addToWindow(inbox, now)
	}
	if hasAbandoned {
		s.prop.Withdraw(isAbandoned, s.settle)
	}
	if inbox != nil && cap(inbox) <= maxSpareInbox {
		s.mu.Lock()
		s.spare = inbox[:0]
		s.mu.Unlock()
	}
}

// Draining reports whether the propose channel was closed and all of it taken.
func (p Port) Draining() bool {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sealed && len(s.inbox) == 0
}
