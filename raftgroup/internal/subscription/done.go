package subscription

import (
	"sync"

	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// stopSignal tells that a state machine receives no more changes, and why.
type stopSignal struct {
	mu   sync.Mutex
	err  error
	done chan struct{} // nil until somebody asks: most subscriptions never do
}

// raise records the first cause.
func (s *stopSignal) raise(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		if s.err = cause; s.done != nil {
			close(s.done)
		}
	}
}

// announceEnd tells the rest of the node why the subscription ends. It must precede every answer with that cause,
// so that a caller who gets one is not handed the same subscription again.
func (l *link) announceEnd(cause error, reached api.Position) {
	e := ending.Ending{Cause: cause, At: l.env.Clock.Now(), Group: position.PartsOf(reached).Group}
	e.Group.Structure = l.cfg.Structure
	l.endSignal.Raise(e)
}

// EndSignal tells that the subscription has begun to end.
func (s *Subscription) EndSignal() *ending.Signal { return &s.endSignal }

// AnnounceEnd must precede the settling of proposals with a cause that ends the subscription.
func (p Port) AnnounceEnd(cause error) { p.s.announceEnd(cause, p.s.Reads().Position()) }

// Done implements raftgroup.Subscription.Done, which has the contract.
func (s *Subscription) Done() <-chan struct{} {
	if s.machine == nil {
		return s.commitsClosed
	}
	stopped := &s.machine.progress.stopped
	stopped.mu.Lock()
	defer stopped.mu.Unlock()
	if stopped.done == nil {
		if stopped.done = make(chan struct{}); stopped.err != nil {
			close(stopped.done)
		}
	}
	return stopped.done
}

// Err implements raftgroup.Subscription.Err, which has the contract.
func (s *Subscription) Err() error {
	if s.machine == nil {
		if isClosed(s.commitsClosed) {
			return s.why()
		}
		return nil
	}
	stopped := &s.machine.progress.stopped
	stopped.mu.Lock()
	defer stopped.mu.Unlock()
	return stopped.err
}
