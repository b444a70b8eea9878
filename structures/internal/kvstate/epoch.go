package kvstate

import (
	"slices"

	"github.com/copycat-replication/copycat"
)

// A restore or a recovery ends all sessions, and log time jumps, before the epoch can begin. The keys that expire
// then get revisions that the lost history gave to other changes. OnEpoch moves these events behind the gap.

// call is the revision before a call that may have expired keys. It is not replicated: no snapshot
// covers a call that OnEpoch looks for.
type call struct{ index, revision uint64 }

// noteCall must precede any change by a timer or a session event.
func (m *Machine) noteCall(c copycat.Commit) {
	if n := len(m.calls); n > 0 && m.calls[n-1].revision == m.Revision {
		m.calls = m.calls[:n-1] // it changed nothing
	}
	m.calls = append(m.calls, call{c.Position.Index(), m.Revision})
}

// SettledRevision returns the newest revision that no epoch can renumber.
func (m *Machine) SettledRevision() uint64 {
	if len(m.calls) > 0 {
		return m.calls[0].revision
	}
	return m.Revision
}

// OnEpoch implements copycat.EpochObserver.
func (m *Machine) OnEpoch(c copycat.Commit) { m.BeginEpoch(c.Epoch) }

// BeginEpoch continues the revisions at the epoch's floor. It returns how many retained events belong to
// the epoch already.
func (m *Machine) BeginEpoch(epoch copycat.Epoch) (events uint64) {
	next := m.Revision + 1
	if i := slices.IndexFunc(m.calls, func(c call) bool { return c.index > epoch.Shared }); i >= 0 {
		next = m.calls[i].revision + 1
	}
	h, shift := &m.History, max(epoch.Floor, next)-next
	h.Events, h.Gaps = slices.Clone(h.Events), h.Gaps.Skip(next, epoch.Floor)
	for i := len(h.Events) - 1; i >= 0 && h.Events[i].Revision >= next; i-- {
		h.Events[i].Revision += shift
		events++
	}
	m.Revision, m.calls = m.Revision+shift, nil
	m.watchers.wakeAll()
	return events
}
