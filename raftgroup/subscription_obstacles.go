package raftgroup

import (
	"errors"
	"fmt"
	"maps"
	"sync/atomic"

	"github.com/copycat-replication/copycat/id"
)

// obstacles are the warnings of a subscription that still hold.
type obstacles struct {
	slow     atomic.Pointer[error] // ErrSlowConsumer, until the consumer goes on
	refused  atomic.Pointer[error] // ErrTooManySessions; holds while there is no session
	provider atomic.Pointer[error] // of the provider, Capture or Restore, until one of them succeeds
	loads    atomic.Int32          // snapshots loaded since delivery last reached the end of the log
}

// reloadLoop is how many loads without catching up count as a loop. One is normal, and a burst of
// writes can cause a second.
const reloadLoop = 3

// note remembers a warning, if it describes a lasting state.
func (o *obstacles) note(err error) {
	switch {
	case errors.Is(err, ErrSlowConsumer):
		o.slow.Store(&err)
	case errors.Is(err, ErrTooManySessions):
		o.refused.Store(&err)
	case isProviderFault(err):
		o.provider.Store(&err)
	}
}

// isProviderFault reports whether a warning says that the program did not produce or load a snapshot.
func isProviderFault(err error) bool {
	return errors.Is(err, ErrProvider) || errors.Is(err, ErrProviderSlow) || errors.Is(err, ErrBaseTooLarge) || errors.Is(err, ErrStateMachine)
}

// consumerResumed is called after each wait for the consumer or the state machine.
func (o *obstacles) consumerResumed() {
	if o.slow.Load() != nil {
		o.slow.Store(nil)
	}
}

// SubscriptionObstacles says, by structure, why subscriptions on a host receive nothing.
type SubscriptionObstacles struct {
	// NoReplica lists those that wait for a replica, with the error of the last attempt
	// to get one; nil if none has failed.
	NoReplica map[id.Structure]error
	// NoSession lists those that the group refuses with ErrTooManySessions.
	NoSession map[id.Structure]error
	// Slow lists those whose consumer or state machine is stalled now, with ErrSlowConsumer.
	Slow map[id.Structure]error
	// Reloading lists those that load one snapshot after another without catching up, with ErrSlowConsumer.
	Reloading map[id.Structure]error
	// NoBase lists those whose provider fails to give the initial state, which blocks all commits.
	NoBase map[id.Structure]error
	// Provider lists those whose provider, Capture or Restore failed at its last call after that.
	Provider map[id.Structure]error
	// Failed lists those that a state machine ended with ErrStateMachine, until the next Subscribe.
	Failed map[id.Structure]error
}

// SubscriptionObstacles returns the current obstacles. The result belongs to the caller.
func (h *Host) SubscriptionObstacles() SubscriptionObstacles {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := SubscriptionObstacles{Failed: maps.Clone(h.broken)}
	for _, s := range h.allAwaitedLocked() {
		var last error
		if j := h.joining[s]; j != nil {
			last = j.lastErr
		}
		put(&o.NoReplica, s, last)
	}
	for s := range h.subs {
		if err := s.obstacles.slow.Load(); err != nil {
			put(&o.Slow, s.cfg.Structure, *err)
		}
		if loads := s.obstacles.loads.Load(); loads >= reloadLoop {
			put(&o.Reloading, s.cfg.Structure, fmt.Errorf("%w: %d snapshot loads without catching up with the log", ErrSlowConsumer, loads))
		}
		if err := s.obstacles.provider.Load(); err != nil && isClosed(s.begin) {
			put(&o.Provider, s.cfg.Structure, *err)
		} else if err != nil {
			put(&o.NoBase, s.cfg.Structure, *err)
		}
		if err := s.obstacles.refused.Load(); err != nil && s.session.Load() == 0 && !isClosed(s.proposalsEnded) {
			put(&o.NoSession, s.cfg.Structure, *err)
		}
	}
	return o
}
