package subscription

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// obstacles are the warnings of a subscription that still hold.
type obstacles struct {
	slow     atomic.Pointer[error] // ErrSlowConsumer, until the consumer goes on
	refused  atomic.Pointer[error] // ErrTooManySessions; holds while there is no session
	provider atomic.Pointer[error] // of the provider, Capture or Restore, until one of them succeeds
	loads    atomic.Int32          // snapshots loaded since delivery last reached the end of the log

	failedMake   atomic.Uint64 // index of the last request for a snapshot that it has failed at
	declinedMake atomic.Uint64 // the same, if the reason was an incomplete copy
	skippedMake  atomic.Uint64 // index of the last request that came while an earlier snapshot was being written
	abstainedAt  atomic.Uint64 // index of the last request at which an incomplete copy withheld its digest
	capturing    atomic.Bool   // the program is busy with the position of a snapshot, apart from machine.writing

	doubted        atomic.Bool           // the replay differs from a digest that may not be the newest
	incomplete     atomic.Pointer[error] // what the copy has dropped
	failedRestores atomic.Int32          // calls of Restore since the last one that succeeded
	failedLoad     atomic.Pointer[error] // the error of the last of those calls
}

// reloadLoop is how many loads without catching up count as a loop. One is normal, and a burst of
// writes can cause a second.
const reloadLoop = 3

// note remembers a warning, if it describes a lasting state.
func (o *obstacles) note(err error) {
	switch {
	case errors.Is(err, api.ErrSlowConsumer):
		o.slow.Store(&err)
	case errors.Is(err, api.ErrTooManySessions):
		o.refused.Store(&err)
	case isProviderFault(err):
		o.provider.Store(&err)
	}
}

// isProviderFault reports whether a warning says that the program did not produce or load a snapshot.
func isProviderFault(err error) bool {
	return errors.Is(err, api.ErrProvider) || errors.Is(err, api.ErrProviderSlow) || errors.Is(err, api.ErrBaseTooLarge) || errors.Is(err, api.ErrStateMachine)
}

// consumerResumed is called after each wait for the consumer or the state machine.
func (o *obstacles) consumerResumed() {
	if o.slow.Load() != nil {
		o.slow.Store(nil)
	}
}

// AddObstacles adds the subscription's current obstacles to o.
func (s *Subscription) AddObstacles(o *api.SubscriptionObstacles) {
	if s.machine != nil {
		s.machine.reads.addShortDelay(o)
	}
	if err := s.obstacles.slow.Load(); err != nil {
		lazymap.Put(&o.Slow, s.cfg.Structure, *err)
	}
	if next := s.errs.blockedAt.Load(); next != nil && s.errs.unread.Load() > 0 && s.proposals.windowBytes.queued.Load() > 0 {
		lazymap.Put(&o.UnreadErrors, s.cfg.Structure, fmt.Errorf("proposals wait until the error channel is read; it is blocked at: %w", s.forStatus(*next)))
	}
	if loads := s.obstacles.loads.Load(); loads >= reloadLoop {
		lazymap.Put(&o.Reloading, s.cfg.Structure, fmt.Errorf("%w: %d snapshot loads without catching up with the log", api.ErrSlowConsumer, loads))
	}
	switch err := s.obstacles.provider.Load(); {
	case err == nil:
	case !isClosed(s.delivery.begin):
		lazymap.Put(&o.NoBase, s.cfg.Structure, *err)
	default:
		lazymap.Put(&o.Provider, s.cfg.Structure, *err)
		if s.obstacles.failedRestores.Load() > 1 { // a single failure may be transient
			lazymap.Put(&o.NoState, s.cfg.Structure, *err)
		}
	}
	if err := s.obstacles.incomplete.Load(); err != nil {
		lazymap.Put(&o.Incomplete, s.cfg.Structure, *err)
	}
	if err := s.obstacles.refused.Load(); err != nil && s.session.Load() == 0 && !isClosed(s.proposalsEnded) {
		lazymap.Put(&o.NoSession, s.cfg.Structure, *err)
	}
}
