package subscription

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Loading the structure's state replaces whatever a subscriber holds, so a subscriber with data of its own is refused.
//
// Only the program can tell its own data from a copy, or from what an interrupted Restore has left. So a DataOwner
// without a position is asked. Any other subscriber is refused only if its state is too large for a base, and cannot
// have come from the structure.

// currentPatience bounds the wait for a replica that lags, and currentPoll is the time between two looks at it.
const currentPatience, currentPoll = 30 * time.Second, 10 * time.Millisecond

// checkOwnData returns ErrExistingData if a state machine without a position says that it has data of its own.
func checkOwnData(machine api.StateMachine) error {
	owner, ok := machine.(api.DataOwner)
	if !ok {
		return nil
	}
	switch has, err := owner.HasOwnData(); {
	case err != nil:
		return fmt.Errorf("%w: HasOwnData: %w", api.ErrStateMachine, err)
	case has:
		return fault.ErrExistingData
	}
	return nil
}

// currentStatus returns the replica's status once that has caught up. Without a quorum it returns what the replica knows.
func (l *link) currentStatus() *api.GroupStatus {
	g := l.source()
	if g == nil {
		return &api.GroupStatus{}
	}
	if l.manual {
		return g.Status()
	}
	ctx, cancel := context.WithTimeout(l.env.Ctx, currentPatience)
	defer cancel()
	for point, err := g.ReadIndex(ctx); err == nil && g.Status().Applied < point.Index; {
		select {
		case <-time.After(currentPoll):
		case <-ctx.Done():
			return g.Status()
		case <-l.stop:
			return g.Status()
		}
	}
	return g.Status()
}

func (m *machine) refuseExisting(evidence error) {
	if m.broken == nil {
		m.fail(m.existingData(evidence), nil)
	}
}

func (l *link) existingData(evidence error) error {
	return fmt.Errorf("structure %s: %w: %w", l.cfg.Structure, fault.ErrExistingData, evidence)
}

// hasOwnMachine reports whether the subscriber is a state machine, and not channels with or without a handle.
func (dl *delivery) hasOwnMachine() bool { return dl.machine != nil && dl.machine.handle == nil }

// noteOversized takes the error of an initial state that is too large for a base, or nil. forBase says that the structure had no base.
func (dl *delivery) noteOversized(err error, forBase bool) {
	_, wasAsked := dl.cfg.Machine.(api.DataOwner)
	dl.oversized = nil
	switch {
	case err == nil:
	case dl.hasOwnMachine() && forBase:
		dl.machine.refuseExisting(err)
	case wasAsked:
	case forBase || dl.hasNoChanges():
		dl.oversized = err
	}
}

// hasNoChanges reports whether the structure has never had a change. It asks the leader only if the replica knows of none.
func (l *link) hasNoChanges() bool {
	g := l.source()
	return g != nil && g.Status().Commits == 0 && l.currentStatus().Commits == 0
}

// beginBaseLoad makes the load of the base due, unless that would erase a subscriber's own state.
func (d *deliverer) beginBaseLoad(r *rendezvous) step {
	dl := d.delivery
	switch {
	case dl.oversized == nil:
	case dl.hasOwnMachine():
		dl.machine.refuseExisting(dl.oversized) // a machine that has failed loads nothing
	default:
		dl.endAtOnce(dl.existingData(dl.oversized))
		return d.end()
	}
	return d.beginRendezvous(r)
}
