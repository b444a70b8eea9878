package subscription

import (
	"fmt"
	"runtime"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// proposeBuffer lets a burst of senders go on without a switch of
	// goroutines for each, and so into one batch: measured with 256 proposals
	// under way, 32 places give batches of 32 at three times the allocations and
	// twice the processor's time for each proposal. What lies there is not in
	// the window yet, so it is bounded by number, and by MaxProposal.
	proposeBuffer = 256
	// pumpBatch is how many proposals the pump hands over at once.
	pumpBatch = 256
)

// pump serves the propose channel until the subscription's end: a consumer that is
// slow may put that off for long after the structure has gone.
func (ps *Proposals) pump() {
	closed := ps.take()
	close(ps.pumpDone)
	if !closed {
		ps.refuseOn()
	}
}

// take moves proposals from the channel into the inbox, as many at a time as
// there are; true: until the user closed it, false: until none are taken any more.
func (ps *Proposals) take() (closed bool) {
	var batch []grouplog.Proposal      // grows with what is proposed: most subscriptions propose little
	for !isClosed(ps.proposalsEnded) { // a sender that never stops is always ready too
		select {
		case p, ok := <-ps.proposeCh:
			if !ok {
				ps.seal()
				return true
			}
			batch = ps.admit(batch[:0], p)
		case <-ps.proposalsEnded:
			return false
		case <-ps.unsubscribing:
			ps.seal()
			return false
		}
	more:
		for len(batch) < pumpBatch && !isClosed(ps.proposalsEnded) {
			select {
			case p, ok := <-ps.proposeCh:
				if !ok {
					ps.put(batch)
					ps.seal()
					return true
				}
				batch = ps.admit(batch, p)
			default:
				break more
			}
		}
		ps.put(batch)
	}
	return false
}

// admit checks a proposal and waits for room in the window, letting go of what
// was collected before it waits.
func (ps *Proposals) admit(batch []grouplog.Proposal, p []byte) []grouplog.Proposal {
	next, err := grouplog.Proposal{Payload: p}, ps.checkProposal(p)
	if err == nil && ps.windowBytes.tryAcquire(next.Cost()) {
		return append(batch, next)
	}
	ps.put(batch)
	batch = batch[:0]
	if err == nil {
		if ps.windowBytes.acquire(next.Cost(), ps.proposalsEnded, nil) {
			return append(batch, next)
		}
		err = neverCommitted(ps.why())
	}
	ps.refuse(p, err, ps.proposalsEnded)
	return batch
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

// refuse reports a proposal that never left; its error holds room in the
// window until it is read, so that errors are bounded too. It waits for room until
// stop.
func (ps *Proposals) refuse(p []byte, err error, stop <-chan struct{}) {
	ps.refuseAtOnce(p, err)
	ps.windowBytes.awaitRoom(stop)
}

func (ps *Proposals) refuseAtOnce(p []byte, err error) {
	refused := grouplog.Proposal{Payload: p}
	ps.windowBytes.acquireNow(refused.Cost())
	ps.reportUncommitted(refused, err)
}

// put moves proposals to the inbox, and wakes the group. The batch keeps none of them: it lives as
// long as the pump.
func (ps *Proposals) put(batch []grouplog.Proposal) {
	if len(batch) == 0 {
		return
	}
	ps.mu.Lock()
	ps.inbox = append(ps.inbox, batch...)
	ps.mu.Unlock()
	clear(batch)
	ps.wakeInTurn()
}

// refuseOn reports what is sent until the commit channel is closed.
func (ps *Proposals) refuseOn() {
	for !isClosed(ps.commitsClosed) {
		select {
		case p, ok := <-ps.proposeCh:
			if !ok {
				return
			}
			ps.refuse(p, neverCommitted(ps.why()), ps.commitsClosed)
			// Who sends again at each error would keep the processor for 10 ms: goroutines that wake each other share
			// a time slice. Thousands of those put their own end off for a minute.
			runtime.Gosched()
		case <-ps.commitsClosed:
		}
	}
	ps.refuseRest()
}

// refuseRest reports what lies in the channel, and not what comes while it does:
// a sender that does not stop would keep it here for good.
func (ps *Proposals) refuseRest() {
	for range len(ps.proposeCh) {
		select {
		case p, ok := <-ps.proposeCh:
			if !ok {
				return
			}
			ps.refuseAtOnce(p, neverCommitted(ps.why()))
		default:
			return
		}
	}
}
