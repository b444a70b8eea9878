package subscription

import (
	"sync"
	"sync/atomic"
	"time"
)

// runner owns a subscription's goroutines. Delivery has at most one, and none while it is parked:
// a stack is the largest cost of a subscription to a quiesced replica. Ended covers all of them.
type runner struct {
	pumping  sync.WaitGroup
	busy     atomic.Bool               // it has delivered changes since the replica last quiesced
	parked   atomic.Pointer[deliverer] // whoever swaps it out continues delivery
	finished atomic.Bool
	abandon  *time.Timer // guarded by Subscription.mu: see abandonLaterLocked
}

// Start serves the subscription in the background until it ends.
func (s *Subscription) Start() {
	if s.machine == nil {
		s.runner.pumping.Go(s.pump)
	}
	s.env.Subscriptions.Add(1)
	s.errs.serve() // finish waits for it
	go s.deliver(&deliverer{sub: s})
}

// deliver is the delivery goroutine. It ends the subscription unless it parks.
func (s *Subscription) deliver(d *deliverer) {
	parked := false
	defer func() { // also if user code ends the goroutine
		if parked {
			return
		}
		d.releaseRendezvous()
		if s.machine != nil {
			s.machine.writer.Wait()
		}
		if !s.runner.finished.Swap(true) {
			s.finish()
		}
	}()
	s.direct.reclaim()
	parked = s.awaitBegin() && s.drive(d)
}

// Quiesce frees the empty inboxes, and lets delivery park when it next has nothing to do.
func (p Port) Quiesce() {
	s := p.s
	s.mu.Lock()
	if len(s.inbox) == 0 {
		s.inbox, s.spare = nil, nil
	}
	s.mu.Unlock()
	if s.runner.busy.Swap(false) {
		s.Notify()
	}
}

// park leaves d to the next Notify, unless delivery is busy. After true the caller must not use d.
// park publishes d and then checks for news, and Notify does the reverse, so one sees the other.
func (s *Subscription) park(d *deliverer) bool {
	r := &s.runner
	if r.busy.Load() || len(s.news) > 0 || isClosed(s.stop) {
		return false
	}
	r.parked.Store(d)
	select {
	case <-s.news: // len is a plain load, which some processors may move before the store
		s.Notify()
	default:
	}
	return true
}

func (s *Subscription) unpark() {
	if d := s.runner.parked.Load(); d != nil && s.runner.parked.CompareAndSwap(d, nil) {
		go s.deliver(d)
	}
}

// abandonLaterLocked bounds how long a shutdown waits for a state machine that does not return.
func (s *Subscription) abandonLaterLocked() {
	if s.machine == nil || s.manual || s.ending {
		return
	}
	s.runner.abandon = time.AfterFunc(errorGrace, func() {
		if !s.runner.finished.Swap(true) {
			s.env.Logger.Error("state machine has not returned, it is left behind", "structure", s.cfg.Structure.String())
			s.finish()
		}
	})
}

// finish leaves the group, reports pending proposals and closes the channels.
func (s *Subscription) finish() {
	<-s.pumpDone
	s.leaveGroup()
	s.refuseRest() // what lies there was sent before this end
	read := s.errs.await()
	// The error channel closes last. It does not wait until buffered commits are read: who
	// reads the errors to their end first would wait for ever.
	s.mu.Lock()
	s.ending = true
	if s.runner.abandon != nil {
		s.runner.abandon.Stop()
	}
	s.mu.Unlock()
	if s.machine == nil {
		close(s.commitCh)
	}
	close(s.commitsClosed)
	s.runner.pumping.Wait() // what was sent before the commit channel closed is reported
	if read {
		s.errs.await() // to whoever reads: finish does not wait when the host shuts down
	}
	s.errs.seal()
	s.windowBytes.leavePool() // errors that stay unread must not throttle the other subscriptions
	if s.machine != nil && !read {
		s.errs.release() // who waits for results need not read errors: only those of Send are waited for
	}
	if n := s.errs.finish(s.stop); n > 0 {
		s.env.Logger.Warn("errors that nobody read", "structure", s.cfg.Structure.String(), "count", n)
	}
	s.env.Subscriptions.Add(-1)
	s.owner.Remove()
	close(s.ended)
}
