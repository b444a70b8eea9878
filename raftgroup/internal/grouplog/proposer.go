package grouplog

import (
	"cmp"
	"fmt"
	"time"
)

// Proposer is the sending end of a session: it numbers what the subscription
// proposes, packs what waits into batches, and goes back to the first
// unsettled number when something was lost on the way. It has no clock, no lock
// and no goroutine: the group's step owns it.
//
// Invariants: window[i] has the number settled+1+i; window[:sent] were
// proposed in the present attempt; a number's bytes never change, except that
// the whole number may turn void.
type Proposer struct {
	Session  uint64 // 0: no session yet
	settled  uint64 // last number whose fate the log has decided
	window   []pending
	store    []pending // whose end the window is, so that its beginning is used again
	sent     int
	waiting  int    // payload bytes in window[sent:]
	everSent int    // window[:everSent] were proposed in some attempt, at first with their payloads
	attempt  uint32 // counts rewinds
	flow     flow
	// Horizon is how long commits may take before less is sent: see [Proposer.Allowance]. 0: for ever.
	Horizon time.Duration

	epoch        time.Time     // when the window last ceased to be empty
	progress     time.Time     // when the settled number last moved, or the window was last sent from its start
	patience     time.Duration // for a commit, by how long the slow ones took: see timeout
	slowAt       time.Time     // when the last of those counted
	timeouts     uint8         // since there was progress
	overdue      uint64        // the numbers up to this one had left before a time-out, and may still be on their way
	refused      uint64        // the first number of this attempt that the network did not take; 0: it took all
	refusedWait  time.Duration // how long it was waited after the last such attempt, since there was progress
	nextDeadline time.Time     // no deadline in the window is before this; zero: there is none
	scratch      []Item        // reused by Next
	voidDue      bool          // something turned void that this attempt sent with its payload
}

const (
	// maxBatchCount is how many proposals one batch has at most.
	maxBatchCount = 4096
	// ProposalOverhead is what a proposal costs beside its bytes.
	ProposalOverhead = 64
)

// Proposal is what a subscription gives to its proposer.
type Proposal struct {
	Payload []byte
	Waiter  any    // for the subscription: who waits for the outcome; nil: nobody
	OnlyIn  uint64 // under any other session it is void; 0: any will do
	Serial  uint64 // for the subscription: its number among the changes from the propose channel; 0: none
}

// fits reports whether it may commit under a session.
func (p *Proposal) fits(session uint64) bool { return p.OnlyIn == 0 || p.OnlyIn == session }

// Cost is what it takes of the window.
func (p *Proposal) Cost() int64 { return int64(len(p.Payload) + ProposalOverhead) }

// pending is one proposal whose fate is not known yet.
type pending struct {
	Proposal
	deadline time.Time     // zero: none
	added    time.Duration // after Proposer.epoch
	void     bool          // given up: proposed as void from now on
}

// Settlement is the fate of one proposal.
type Settlement struct {
	Proposal
	Fate    Fate
	Session uint64 // under which it had this number
	Number  uint64
}

// Fate is what became of a proposal.
type Fate uint8

// The fates of a proposal.
const (
	FateCommitted Fate = iota + 1
	FateVoided         // it was given up before it counted: never committed
	FateNever          // the session ended before it counted: never committed
	FateUnknown        // the record of it is gone
)

// size is what a proposal takes of a batch.
func (w *pending) size() int {
	if w.void {
		return 0
	}
	return len(w.Payload)
}

const (
	minRetryAfter = 2 * time.Second
	// maxPatience bounds the first time-out where commits are slow, and maxRetryAfter those that follow.
	maxPatience   = 4 * minRetryAfter
	maxRetryAfter = 16 * minRetryAfter
	// slowFor is how long commits count as slow after one that was: longer than one of them may take.
	slowFor = 2 * maxPatience
	// firstRetryAfter is for what the network has refused: mostly it is only not to dial for some milliseconds.
	firstRetryAfter = 50 * time.Millisecond
)

// TransferTime is how long so many bytes may take over a slow link or disk, at 1 MiB a second, before they are
// taken for lost: what is proposed behind another copy waits for that too.
func TransferTime(bytes int) time.Duration { return time.Duration(bytes>>10) * time.Second >> 10 }

// Add takes a proposal into the window. A deadline of zero is none.
func (p *Proposer) Add(what Proposal, deadline time.Time) {
	if len(p.window) == cap(p.window) {
		p.makeRoom()
	}
	w := pending{Proposal: what, deadline: deadline, void: !what.fits(p.Session)}
	p.window = append(p.window, w)
	p.waiting += w.size()
	p.expireBy(deadline)
}

// makeRoom moves the window to the beginning of its store, or to a larger one.
// Each proposal is moved about once, since half of the store is free afterwards.
func (p *Proposer) makeRoom() {
	n := len(p.window)
	if 2*n > cap(p.store) || p.store == nil {
		p.store = make([]pending, max(2*n, 16))
		copy(p.store, p.window)
	} else {
		copy(p.store, p.window)
		clear(p.window) // that is the end of the store, which no proposal shall be pinned by
	}
	p.window = p.store[:n]
}

// keepWindow is the room that a window without proposals keeps.
const keepWindow = 64

// Unsettled tells how many proposals have an open fate.
func (p *Proposer) Unsettled() int { return len(p.window) }

// HasWaiter reports whether any of them is a caller's, even one who has given up.
func (p *Proposer) HasWaiter() bool {
	for i := len(p.window) - 1; i >= 0; i-- {
		if p.window[i].Waiter != nil {
			return true
		}
	}
	return false
}

// All reports whether selected is true of each of them.
func (p *Proposer) All(selected func(*Proposal) bool) bool {
	for i := range p.window {
		if !selected(&p.window[i].Proposal) {
			return false
		}
	}
	return true
}

// InFlight tells how many of them were sent, in this attempt or an earlier one.
func (p *Proposer) InFlight() int { return p.everSent }

// String says where the window stands, for people.
func (p *Proposer) String() string {
	return fmt.Sprintf("%d open, %d of them sent; settled up to %d; attempt %d", len(p.window), p.sent, p.settled, p.attempt)
}

// Unsent tells how many proposals wait to be sent in this attempt.
func (p *Proposer) Unsent() int { return len(p.window) - p.sent }

// Sending reports whether any that were sent in this attempt are still open.
func (p *Proposer) Sending() bool { return p.sent > 0 }

// Allowance tells, while proposals wait to be sent, how large the next batch may be now, up to maxBytes;
// 0 is one proposal. False: as much is under way as the group has lately shown to commit within the
// Horizon. That is never so without open proposals, whose settlement ends it.
func (p *Proposer) Allowance(now time.Time, maxBytes int) (bytes int, ok bool) {
	next := p.window[p.sent].Cost()
	if p.Horizon == 0 || !p.flow.isFull(next, now, p.Horizon) {
		return maxBytes, true
	}
	return 0, next <= int64(maxBytes) && p.flow.mayProbe(next, now, p.Horizon)
}

// Fills reports whether a full batch waits.
func (p *Proposer) Fills(maxBytes int) bool {
	return p.Unsent() >= maxBatchCount || p.waiting >= maxBytes
}

// recount recomputes waiting after a rewind or an expiry.
func (p *Proposer) recount() {
	p.waiting = 0
	for i := p.sent; i < len(p.window); i++ {
		p.waiting += p.window[i].size()
	}
}

// Next packs the next batch of at most maxBytes of payload (one proposal at
// least) into buf, which grows as needed, or returns nil if all is sent or there
// is no session.
func (p *Proposer) Next(buf []byte, maxBytes int) (data []byte, n int) {
	if p.Session == 0 || p.sent == len(p.window) {
		return nil, 0
	}
	items, size := p.scratch[:0], 0
	for i := p.sent; i < len(p.window) && len(items) < maxBatchCount; i++ {
		w := &p.window[i]
		if len(items) > 0 && size+w.size() > maxBytes {
			break
		}
		items = append(items, Item{Payload: w.Payload, void: w.void})
		size += w.size()
	}
	data, n = EncodeBatch(buf, p.Session, p.settled+uint64(p.sent)+1, p.attempt, items), len(items)
	clear(items) // pins no payloads
	p.scratch = items
	return data, n
}

// Accepted notes that the batch of n which Next returned is on its way.
func (p *Proposer) Accepted(n int, now time.Time) {
	if p.sent == 0 {
		p.progress = now
	}
	for i := range n {
		p.flow.flight += p.window[p.sent+i].Cost()
		p.waiting -= p.window[p.sent+i].size()
	}
	p.flow.sentAt = now
	p.sent += n
	p.everSent = max(p.everSent, p.sent)
}

// Refused notes that the network did not take a batch, since the leader is out of reach.
// Nothing is on its way then that would deserve more patience with each time-out: it is sent again
// soon, and ever less soon up to the shortest time-out.
func (p *Proposer) Refused() {
	p.timeouts, p.overdue = 0, 0
	p.NoRoom(p.settled + 1)
}

// NoRoom notes that the queue to the leader did not take the batch that begins with a number. It is sent again
// soon after those before it are settled: going back sooner would send them twice. Not so a copy after a
// time-out: the original may be what fills the queue.
func (p *Proposer) NoRoom(first uint64) {
	if p.sent > 0 && first > p.overdue && (p.refused == 0 || first < p.refused) {
		p.refused = first
	}
}

// NextIsCopy reports whether the next proposal to be sent is a copy of what may still be on its way.
func (p *Proposer) NextIsCopy() bool { return p.settled+uint64(p.sent) < p.overdue }

// timeout is how long there may be no progress. As in TCP (RFC 6298) it follows the time that commits take, and
// doubles when it has passed: where they are slow since nodes have too much to do, copies would be more of that.
func (p *Proposer) timeout() time.Duration {
	d := minRetryAfter
	if p.progress.Sub(p.slowAt) < slowFor {
		d = max(d, p.patience)
	}
	for range p.timeouts {
		d = min(2*d, maxRetryAfter)
	}
	return d
}

// Resend is Rewind for another leader, or another connection: nothing is on its way there.
func (p *Proposer) Resend() {
	p.patience, p.timeouts, p.overdue = 0, 0, 0
	p.Rewind()
}

// NextSize is the size of the next proposal to be sent. There has to be one.
func (p *Proposer) NextSize() int { return p.window[p.sent].size() }

// Counted settles the numbers from..first+count-1 of an own batch that counted.
func (p *Proposer) Counted(b *Batch, from uint64, now time.Time, settle func(Settlement)) {
	if from > p.settled+1 {
		// Numbers that counted in entries which this proposer did not see.
		p.Reconcile(from-1, now, settle)
	}
	flight := p.flow.flight
	// Behind the place of an earlier replica, entries come again whose numbers
	// are settled.
	for i := uint64(max(from, p.settled+1)) - b.First; i < uint64(b.Count); i++ {
		f := FateCommitted
		if b.Void(uint32(i)) {
			f = FateVoided
		}
		p.pop(f, settle)
	}
	if p.Horizon > 0 {
		p.flow.credit(flight-p.flow.flight, now, p.Horizon)
	}
	patience := 2 * (now.Sub(p.progress) - TransferTime(len(b.Body)))
	if p.timeouts > 0 && b.Attempt != p.attempt { // it was not lost
		patience = p.timeout()
	}
	p.progress, p.timeouts, p.refusedWait = now, 0, 0
	if patience > minRetryAfter {
		p.patience, p.slowAt = min(max(patience, p.timeout()), maxPatience), now
	}
}

// pop settles the first number of the window.
func (p *Proposer) pop(f Fate, settle func(Settlement)) {
	p.settled++
	if len(p.window) == 0 {
		p.everSent = 0
		return // only a log that disagrees with this proposer gets here
	}
	w := p.window[0]
	p.window[0] = pending{}
	p.window = p.window[1:]
	if p.sent > 0 {
		p.flow.flight -= w.Cost()
	} else {
		p.waiting -= w.size()
	}
	p.sent, p.everSent = max(p.sent-1, 0), max(p.everSent-1, 0)
	if p.sent == 0 {
		p.refused = 0
	}
	if settle != nil {
		settle(Settlement{Proposal: w.Proposal, Fate: f, Session: p.Session, Number: p.settled})
	}
}

// Dropped reacts to an own batch that was a gap: one attempt, one rewind.
func (p *Proposer) Dropped(attempt uint32) bool {
	if attempt != p.attempt {
		return false
	}
	p.timeouts, p.overdue = 0, 0 // what was sent before that is not on its way any more
	return p.Rewind()
}

// Rewind goes back to the first unsettled number.
func (p *Proposer) Rewind() bool {
	p.voidDue, p.refused = false, 0
	if p.sent == 0 {
		return false
	}
	p.sent, p.flow.flight = 0, 0
	p.recount()
	p.attempt++
	return true
}

// Tick rewinds after a time without progress. While there is progress, a void does
// not rewind: the copy that is on its way decides, or leaves a gap, or never comes, and
// each of these goes back soon enough. On a link that is slower than the deadlines,
// sending the window again for each that expires would leave room for nothing else.
func (p *Proposer) Tick(now time.Time) {
	if len(p.window) == 0 && cap(p.store) > keepWindow {
		p.window, p.store, p.scratch = nil, nil, nil
	}
	if p.sent == 0 {
		return
	}
	idle := now.Sub(p.progress)
	if wait := min(max(2*p.refusedWait, firstRetryAfter), minRetryAfter); p.refused != 0 && p.refused <= p.settled+1 && idle >= wait {
		p.refusedWait = wait
		p.Rewind()
	} else if timeout := p.timeout(); idle >= timeout+TransferTime(p.window[0].size()) {
		if timeout < maxRetryAfter {
			p.timeouts++
		}
		p.overdue = max(p.overdue, cmp.Or(p.refused, p.settled+uint64(p.sent)+1)-1)
		p.Rewind()
	} else if p.voidDue && idle >= minRetryAfter {
		p.Rewind()
	}
}

// Expire withdraws what is past its deadline.
func (p *Proposer) Expire(now time.Time, settle func(Settlement)) {
	if p.nextDeadline.IsZero() || now.Before(p.nextDeadline) {
		return
	}
	p.nextDeadline = time.Time{}
	p.withdraw(func(w *pending) bool {
		if now.Before(w.deadline) {
			p.expireBy(w.deadline)
			return false
		}
		return !w.deadline.IsZero()
	}, settle)
}

// Withdraw gives up the selected proposals. What has never left is settled at once,
// since nobody else knows of its number. What has left is proposed as void from now on:
// the copy that comes first in the log decides.
func (p *Proposer) Withdraw(selected func(*Proposal) bool, settle func(Settlement)) {
	p.withdraw(func(w *pending) bool { return selected(&w.Proposal) }, settle)
}

func (p *Proposer) withdraw(selected func(*pending) bool, settle func(Settlement)) {
	kept := p.window[:0]
	for i := range p.window {
		w := &p.window[i]
		switch {
		case w.void || !selected(w):
		case i < p.everSent:
			w.void = true
			p.voidDue = p.voidDue || i < p.sent
		default:
			settle(Settlement{Proposal: w.Proposal, Fate: FateVoided})
			continue
		}
		kept = append(kept, *w)
	}
	clear(p.window[len(kept):])
	p.window = kept
	p.recount()
}

// expireBy notes that a proposal in the window has this deadline.
func (p *Proposer) expireBy(deadline time.Time) {
	if !deadline.IsZero() && (p.nextDeadline.IsZero() || deadline.Before(p.nextDeadline)) {
		p.nextDeadline = deadline
	}
}

// Opened starts a new session. What was never sent goes on under it.
func (p *Proposer) Opened(session uint64, now time.Time) {
	p.Session, p.settled, p.sent, p.everSent, p.attempt = session, 0, 0, 0, 0
	for i := range p.window {
		p.window[i].void = p.window[i].void || !p.window[i].fits(session)
	}
	p.recount()
	p.flow.flight, p.refused, p.overdue = 0, 0, 0
	p.progress, p.timeouts, p.refusedWait = now, 0, 0
}

// Reconcile settles by what the session table says after the apply cursor
// jumped to a snapshot: the entries in between were not seen.
func (p *Proposer) Reconcile(last uint64, now time.Time, settle func(Settlement)) {
	for p.settled < last && len(p.window) > 0 {
		f := FateCommitted
		if p.window[0].void {
			// It was sent with its payload, and then void: which of the two came
			// first stood in the entries that the snapshot swallowed.
			f = FateUnknown
		}
		p.pop(f, settle)
	}
	p.settled = max(p.settled, last)
	p.progress, p.timeouts, p.refusedWait = now, 0, 0
	p.Rewind()
}

// Ended settles what was sent under a session that is over. known tells whether last is still on record.
// The proposals after last can then never commit in that session. Those that outlives selects stay in the window,
// in their order, and go on under the next session, unless they are void or bound to this one.
func (p *Proposer) Ended(last uint64, known bool, now time.Time, outlives func(*Proposal) bool, settle func(Settlement)) {
	if known {
		p.Reconcile(last, now, settle)
	}
	for !known && p.everSent > 0 { // pop counts it down
		p.pop(FateUnknown, settle)
	}
	kept := p.window[:0]
	for i, w := range p.window {
		isFree := !w.void && w.OnlyIn == 0
		if i >= p.everSent || isFree && outlives(&w.Proposal) {
			kept = append(kept, w)
		} else {
			settle(Settlement{Proposal: w.Proposal, Fate: FateNever})
		}
	}
	clear(p.window[len(kept):])
	p.window, p.Session, p.sent, p.everSent = kept, 0, 0, 0
	p.recount()
}

// Abandon settles everything, because nobody waits any longer.
func (p *Proposer) Abandon(settle func(Settlement)) {
	for len(p.window) > 0 {
		f := FateNever
		if p.everSent > 0 {
			f = FateUnknown
		}
		p.pop(f, settle)
	}
}
