package subscription

import (
	"math"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Port is the side of a subscription that belongs to the step of its replica. None of its
// methods blocks or calls user code.
type Port struct{ s *Subscription }

// NeverMakes is Port.FailedMake of a state machine that has failed.
const NeverMakes = math.MaxUint64

// Window returns the pending proposals. A step may use them from Attach until Release or Source.Detach.
func (p Port) Window() *grouplog.Proposer { return &p.s.proposals.prop }

// Inbox returns how many proposals wait for TakeInbox, and whether the user has unsubscribed.
func (p Port) Inbox() (proposals int, sealed bool) { return p.s.proposals.queued() }

// Settle reports a proposal's outcome, known at an applied index. cause says why the replica
// commits nothing any more, or is nil.
func (p Port) Settle(f grouplog.Settlement, applied uint64, cause error) {
	p.s.proposals.settleAt(f, applied, cause)
}

// OutlivesSession reports whether a proposal that its session's end has left uncommitted goes on in the next session.
// A program that does not wait for its changes could not send one again without reordering them, and neither could one
// that mixes a handle's Propose with its channel. Under a TTL, a change may rely on what the session has owned.
func (p Port) OutlivesSession(proposal *grouplog.Proposal) bool {
	switch {
	case p.s.cfg.SessionTTL > 0 || isAbandoned(proposal):
		return false
	case proposal.Waiter != nil:
		return p.s.machine.handle != nil
	}
	return true
}

// Begin starts delivery. It must be called at most once.
func (p Port) Begin() { close(p.s.delivery.begin) }

// EndAt ends delivery after an index.
func (p Port) EndAt(index uint64) { p.s.delivery.endAt(index) }

// SetLastCommit records the number of the last commit of a deleted structure.
func (p Port) SetLastCommit(n uint64) { p.s.delivery.lastCommit.Store(n) }

// RetryReads repeats the ReadIndex request in flight, after a leader change.
func (p Port) RetryReads() {
	if m := p.s.machine; m != nil {
		m.reads.askAgain()
	}
}

// Delivered is the index that delivery has reached.
func (p Port) Delivered() uint64 { return p.s.delivery.deliveredIndex.Load() }

// CatchingUpFrom is the index of the last snapshot loaded, until delivery has caught up. Then it is 0.
func (p Port) CatchingUpFrom() uint64 { return p.s.delivery.catchingUpFrom.Load() }

// FailedMake is the index of the last snapshot request that the subscription failed at, or NeverMakes.
func (p Port) FailedMake() uint64 { return p.s.obstacles.failedMake.Load() }

// HasSkippedMake reports whether the request at an index came while an earlier snapshot was being written, and that
// write has ended.
func (p Port) HasSkippedMake(index uint64) bool {
	return p.s.obstacles.skippedMake.Load() == index && !p.s.machine.writing.Load()
}

// SetGroup notes which group has taken the subscription on; not after its end.
func (p Port) SetGroup(g Source) bool {
	defer p.s.quorum.noteReplica()
	return p.s.proposals.attach(g)
}

// ClearGroup notes that its group was removed; false after the subscription's end: what is in
// its window is not the group's any more. Runs in that group's last step.
func (p Port) ClearGroup() bool { return p.s.proposals.detach() }

// TakeInbox moves the inbox into the window, and withdraws what callers have abandoned. Runs in the step.
func (p Port) TakeInbox(now time.Time) { p.s.proposals.takeInbox(now) }

// Draining reports whether the propose channel was closed and all of it taken.
func (p Port) Draining() bool {
	proposals, sealed := p.Inbox()
	return sealed && proposals == 0
}

// IsDrained reports whether it is draining, and no proposal is left to wait for.
func (p Port) IsDrained() bool { return p.Draining() && !p.s.proposals.windowDelaysEnd() }
