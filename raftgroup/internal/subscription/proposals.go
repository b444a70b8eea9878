package subscription

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// maxSpareInbox bounds the proposals for which an empty inbox keeps memory until its replica quiesces.
const maxSpareInbox = 8192

// Proposals is the part of a subscription that takes changes and reports their outcomes. They flow from
// the propose channel or from Send into the inbox, and from there into the window that the replica's step owns.
type Proposals struct {
	*link
	delivery *delivery // is told when nothing more can commit, which never blocks
	progress *progress // of the state machine; nil: the user serves channels

	pump         *pump // nil without a propose channel
	windowBytes  byteSemaphore
	settled      atomic.Uint64 // proposals from the inbox whose outcome is known
	callers      atomic.Int32  // goroutines inside ProposeAndWait
	reportedFull atomic.Bool   // see awaitSpace
	diskWait     atomic.Bool   // see noteDiskWait

	mu           sync.Mutex
	inbox        []grouplog.Proposal
	enqueued     uint64              // proposals that have entered the inbox
	spare        []grouplog.Proposal // an inbox that was worked off, for its room
	gathering    gathering
	gone         bool // off its group for good: no group may take it on any more
	unsettled    bool // while it has no group: the last result of windowDelaysEnd
	hasAbandoned bool // a caller has given up since the last takeInbox

	// Owned by the group's step; while there is no group, guarded by mu.
	prop grouplog.Proposer
}

// queued returns how many proposals are in the inbox, and whether the user has unsubscribed.
func (ps *Proposals) queued() (proposals int, sealed bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return len(ps.inbox), ps.sealed.Load()
}

func (ps *Proposals) takeInbox(now time.Time) {
	ps.mu.Lock()
	inbox, hasAbandoned := ps.inbox, ps.hasAbandoned
	ps.inbox, ps.spare, ps.hasAbandoned = ps.spare, nil, false
	ps.gathering.resetLocked()
	ps.mu.Unlock()
	if inbox != nil {
		ps.addToWindow(inbox, now)
	}
	if hasAbandoned {
		ps.prop.Withdraw(isAbandoned, ps.settle)
	}
	if inbox != nil && cap(inbox) <= maxSpareInbox {
		ps.mu.Lock()
		ps.spare = inbox[:0]
		ps.mu.Unlock()
	}
}

// addToWindow moves proposals into the window; their time begins.
func (ps *Proposals) addToWindow(inbox []grouplog.Proposal, now time.Time) {
	var deadline time.Time
	if ps.cfg.ProposalTimeout > 0 {
		deadline = now.Add(ps.cfg.ProposalTimeout)
	}
	for _, p := range inbox {
		ps.prop.Add(p, deadline)
	}
	ps.prop.Stamp(len(inbox), now)
	clear(inbox)
}

// freeInbox frees the memory of an empty inbox.
func (ps *Proposals) freeInbox() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ps.inbox) == 0 {
		ps.inbox, ps.spare = nil, nil
	}
}

// settle is settleAt while no replica has the window.
func (ps *Proposals) settle(f grouplog.Settlement) { ps.settleAt(f, 0, nil) }

// settleAt hears of a proposal's fate. Runs in the step, and must not block.
func (ps *Proposals) settleAt(f grouplog.Settlement, applied uint64, cause error) {
	ps.noteSettled(f.Proposal)
	var err error
	switch f.Fate {
	case grouplog.FateCommitted:
		if applied > ps.owed.Load() {
			ps.owed.Store(applied)
		}
		ps.windowBytes.release(f.Cost())
		if r, waits := f.Waiter.(*reply); waits {
			r.session, r.number, r.index = f.Session, f.Number, ps.owed.Load()
			gate := ps.gate.Load()
			r.delayed = gate != nil && gate.Delay() > 0
			ps.progress.committed(r)
		}
		return
	case grouplog.FateVoided:
		err = api.ErrProposalExpired
	case grouplog.FateNever:
		err = api.ErrNeverCommitted
	default:
		err = api.ErrOutcomeUnknown
		if ps.progress != nil {
			ps.progress.expireCachedReads()
		}
	}
	switch {
	case f.Fate == grouplog.FateVoided:
	case isClosed(ps.proposalsEnded):
		err = fmt.Errorf("%w: %w", err, ps.why())
	case cause != nil && !ps.IsGone(): // to propose it again at once would be in vain
		err = fmt.Errorf("%w: %w", err, cause)
	}
	ps.reportUncommitted(f.Proposal, err)
}

// noteSettled must precede everything that tells the program of a proposal's outcome.
func (ps *Proposals) noteSettled(p grouplog.Proposal) {
	if ps.pump != nil {
		ps.pump.guard.release(p.Serial)
	}
	ps.settled.Add(1)
}

// reportUncommitted reports a proposal that is not committed, or may not be, to whoever waits for
// it, or else on the error channel: there it keeps its place in the window until it is read.
func (ps *Proposals) reportUncommitted(p grouplog.Proposal, err error) {
	err = ps.proposalError(p.Payload, err)
	if r, waits := p.Waiter.(*reply); waits {
		ps.windowBytes.release(p.Cost())
		ps.progress.failed(r, err)
		return
	}
	ps.errs.proposal(err, func() { ps.windowBytes.release(p.Cost()) })
}

func (ps *Proposals) proposalError(change []byte, err error) error {
	return &api.ProposalError{Structure: ps.cfg.Structure, Proposal: change, Err: err}
}

// whyRefused says why the inbox takes no proposals any more.
func (ps *Proposals) whyRefused() error {
	if ps.progress != nil {
		return ps.progress.why()
	}
	return ps.why()
}

// neverCommitted is the error of a proposal that is refused for a reason.
func neverCommitted(why error) error { return fmt.Errorf("%w: %w", api.ErrNeverCommitted, why) }
