package subscription

import (
	"fmt"
	"runtime"
	"time"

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
func (s *Subscription) pump() {
	closed := s.take()
	close(s.pumpDone)
	if !closed {
		s.refuseOn()
	}
}

// take moves proposals from the channel into the inbox, as many at a time as
// there are; true: until the user closed it, false: until none are taken any more.
func (s *Subscription) take() (closed bool) {
	var batch []grouplog.Proposal     // grows with what is proposed: most subscriptions propose little
	for !isClosed(s.proposalsEnded) { // a sender that never stops is always ready too
		select {
		case p, ok := <-s.proposeCh:
			if !ok {
				s.seal()
				return true
			}
			batch = s.admit(batch[:0], p)
		case <-s.proposalsEnded:
			return false
		}
	more:
		for len(batch) < pumpBatch && !isClosed(s.proposalsEnded) {
			select {
			case p, ok := <-s.proposeCh:
				if !ok {
					s.put(batch)
					s.seal()
					return true
				}
				batch = s.admit(batch, p)
			default:
				break more
			}
		}
		s.put(batch)
	}
	return false
}

// isClosed reports whether a channel on which nothing is sent is closed.
func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// admit checks a proposal and waits for room in the window, letting go of what
// was collected before it waits.
func (s *Subscription) admit(batch []grouplog.Proposal, p []byte) []grouplog.Proposal {
	next, err := grouplog.Proposal{Payload: p}, s.checkProposal(p)
	if err == nil && s.windowBytes.tryAcquire(next.Cost()) {
		return append(batch, next)
	}
	s.put(batch)
	batch = batch[:0]
	if err == nil {
		if s.windowBytes.acquire(next.Cost(), s.proposalsEnded, nil) {
			return append(batch, next)
		}
		err = fmt.Errorf("%w: %w", api.ErrNeverCommitted, s.why())
	}
	s.refuse(p, err, s.proposalsEnded)
	return batch
}

// checkProposal says what is wrong with a proposal, if anything is.
func (s *Subscription) checkProposal(p []byte) error {
	switch {
	case p == nil:
		return api.ErrNilProposal
	case len(p) > s.cfg.MaxProposal:
		return fmt.Errorf("%w: %d bytes, the limit is %d", api.ErrProposalTooLarge, len(p), s.cfg.MaxProposal)
	}
	return nil
}

// refuse reports a proposal that never left; its error holds room in the
// window until it is read, so that errors are bounded too. It waits for room until
// stop.
func (s *Subscription) refuse(p []byte, err error, stop <-chan struct{}) {
	s.refuseAtOnce(p, err)
	s.windowBytes.awaitRoom(stop)
}

func (s *Subscription) refuseAtOnce(p []byte, err error) {
	refused := grouplog.Proposal{Payload: p}
	s.windowBytes.acquireNow(refused.Cost())
	s.reportUncommitted(refused, err)
}

// put moves proposals to the inbox, and wakes the group. The batch keeps none of them: it lives as
// long as the pump.
func (s *Subscription) put(batch []grouplog.Proposal) {
	if len(batch) == 0 {
		return
	}
	s.mu.Lock()
	s.inbox = append(s.inbox, batch...)
	s.mu.Unlock()
	clear(batch)
	if g := s.source(); g != nil {
		g.Wake()
	}
}

// seal notes that the user closed the propose channel.
func (s *Subscription) seal() {
	s.mu.Lock()
	s.sealed = true
	g := s.source()
	if g == nil {
		s.drainWithoutGroupLocked()
		s.Notify()
	}
	s.mu.Unlock()
	if g != nil {
		g.Wake()
	}
}

// refuseOn reports what is sent until the commit channel is closed.
func (s *Subscription) refuseOn() {
	for !isClosed(s.commitsClosed) {
		select {
		case p, ok := <-s.proposeCh:
			if !ok {
				return
			}
			s.refuse(p, fmt.Errorf("%w: %w", api.ErrNeverCommitted, s.why()), s.commitsClosed)
			// Who sends again at each error would keep the processor for 10 ms: goroutines that wake each other share
			// a time slice. Thousands of those put their own end off for a minute.
			runtime.Gosched()
		case <-s.commitsClosed:
		}
	}
	s.refuseRest()
}

// refuseRest reports what lies in the channel, and not what comes while it does:
// a sender that does not stop would keep it here for good.
func (s *Subscription) refuseRest() {
	for range len(s.proposeCh) {
		select {
		case p, ok := <-s.proposeCh:
			if !ok {
				return
			}
			s.refuseAtOnce(p, fmt.Errorf("%w: %w", api.ErrNeverCommitted, s.why()))
		default:
			return
		}
	}
}

// addToWindow moves proposals into the window; their time begins.
func (s *Subscription) addToWindow(inbox []grouplog.Proposal, now time.Time) {
	var deadline time.Time
	if s.cfg.ProposalTimeout > 0 {
		deadline = now.Add(s.cfg.ProposalTimeout)
	}
	for _, p := range inbox {
		s.prop.Add(p, deadline)
	}
	s.prop.Stamp(len(inbox), now)
	clear(inbox)
}

// ExpireWithoutGroup does that for one of them. While it holds mu, no group takes it on.
func (s *Subscription) ExpireWithoutGroup(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone || s.source() != nil || len(s.inbox) == 0 && !s.unsettled {
		return
	}
	s.addToWindow(s.inbox, now)
	s.inbox = s.inbox[:0]
	s.prop.Expire(now, s.settle) // settle does not take mu for what has merely expired
	s.unsettled = s.prop.Unsettled() > 0
	s.drainWithoutGroupLocked()
}
