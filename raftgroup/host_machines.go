package raftgroup

import (
	"context"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// stoppingMachine is a state machine whose subscription the host has ended, perhaps during a call.
type stoppingMachine struct {
	structure id.Structure
	returned  <-chan struct{}
}

func (m stoppingMachine) hasReturned() bool { return isClosed(m.returned) }

// shut begins the end of subscriptions, and remembers their state machines for AwaitMachines.
func (h *Host) shut(subs []*replica.Session) {
	h.mu.Lock()
	h.stoppingMachines = slices.DeleteFunc(h.stoppingMachines, stoppingMachine.hasReturned)
	for _, s := range subs {
		h.stoppingMachines = append(h.stoppingMachines, stoppingMachine{s.Config().Structure, s.Returned()})
	}
	h.mu.Unlock()
	for _, s := range subs {
		s.Shut()
	}
}

// AwaitMachines follows Close, which waits only a second for a running call of a state machine. It waits until all
// such calls have returned or ctx ends, and returns the structures whose calls still run.
// If its caller is inside a state machine or a provider, it returns nil at once.
func (h *Host) AwaitMachines(ctx context.Context) (running []id.Structure) {
	if subscription.IsInsideCall() {
		return nil
	}
	h.mu.Lock()
	machines := slices.Clone(h.stoppingMachines)
	h.mu.Unlock()
	for _, m := range machines {
		if h.env.Tasks.Await(ctx, m.returned) != nil && !m.hasReturned() {
			running = append(running, m.structure)
		}
	}
	return running
}
