package subscription

import (
	"fmt"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A Durable's database outlives its subscriptions, and so do its faults. The host remembers a failure until a
// subscription of that structure has caught up, so that the attempts of a keeper do not hide a failure that lasts.

// advance notes that the machine has the structure's whole state up to an entry. See applyWaiters.advance.
func (m *machine) advance(index uint64, last *grouplog.Delivery, results []any) {
	if m.unpositioned = false; m.progress.partial.Load() {
		m.progress.partial.Store(false)
	}
	if m.recovering {
		if session := m.session.Load(); session != 0 && index >= session { // any failure was at an earlier entry
			m.recovering = false
			m.owner.NoteDatabase(nil)
		}
	}
	m.progress.advance(index, last, results)
}

// mayBeClosed reports whether the program may have closed its database, as it does after an Unsubscribe that timed out.
// A failure then says nothing about the node's health, and no later subscription would clear it.
func (m *machine) mayBeClosed() bool { return m.durable != nil && m.sealed.Load() }

// noteDatabaseFailure follows a call that has panicked, or has not stored what it was given.
func (m *machine) noteDatabaseFailure(err error) {
	if m.durable != nil && !m.mayBeClosed() {
		m.recovering = true
		m.owner.NoteDatabase(m.forStatus(err))
	}
}

// failStorage ends the subscription for the error of a call that had to store something. A panic has ended it already.
func (m *machine) failStorage(err error) {
	if err != nil && m.broken == nil {
		err = fmt.Errorf("structure %s: %w", m.cfg.Structure, err)
		m.noteDatabaseFailure(err)
		m.fail(err, nil)
	}
}

// explainPanic wraps the error with which a Durable reports a failed transaction. Any other panic is a bug, and its
// value must not pass for an error of the subscription.
func (m *machine) explainPanic(value any) error {
	if err, isError := value.(error); isError && m.durable != nil {
		return fmt.Errorf("panic: %w", err)
	}
	return fmt.Errorf("panic: %v", value)
}
