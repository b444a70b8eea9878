package subscription

import (
	"sync"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// highWater is the newest position whose effect a reader may have seen. It is raised before the
// state machine is called, since readers can see an effect before that call returns.
type highWater struct {
	mu sync.Mutex
	at position.Parts
}

func (h *highWater) raise(to position.Parts) {
	h.mu.Lock()
	if to.Index >= h.at.Index {
		h.at = to
	}
	h.mu.Unlock()
}

// reach raises the high-water mark to a cursor's state.
func (m *machine) reach(at *grouplog.State) {
	m.reached.raise(position.PartsOf(m.position(at, position.CallLast)))
}

// Position implements raftgroup.Subscription.Position, which has the contract.
func (s *Subscription) Position() api.Position {
	h := &s.machine.reached
	h.mu.Lock()
	at := h.at
	h.mu.Unlock()
	return api.Position(position.New(at))
}

// enter prepares the machine for the delivery e, which led to the state at, and may reduce e.
func (m *machine) enter(at *grouplog.State, e *grouplog.Delivery, session uint64) {
	m.reach(at)
	if m.resume.skipping {
		m.skipEntry(at, e)
	}
	if e.Kind != grouplog.DeliverBase {
		m.beginEntry(at, e)
	}
	if at.Request != nil && at.Request.Index == at.Index && !m.resume.covers(at.Index, position.CallLast) {
		m.savePosition(at)
		m.takeDigest(at, session)
	}
}

// jumped notes that the machine has the state of a snapshot.
func (m *machine) jumped(at *grouplog.State) {
	m.reach(at)
	m.savePosition(at)
	m.skipped(m.position(at, position.CallLast))
}

func (m *machine) skipped(through api.Position) {
	if p := m.sub.cfg.Progress; p != nil {
		p.Skipped(through)
	}
}
