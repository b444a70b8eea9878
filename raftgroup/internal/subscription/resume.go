package subscription

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// A durable state machine resumes from the position that it has stored. The cursor still needs the session
// table as of that position. It takes the table from the head of the newest snapshot, and passes over the log
// from there without calling the machine. A machine that is older than that snapshot is restored.

// resumption is the progress of a cursor towards a stored position.
type resumption struct {
	stored   position.Parts // zero: none. Constant once the subscription is served
	skipping bool           // the cursor has not passed it. Owned by the delivery
}

// covers reports whether the machine already has the effect of a call.
func (r *resumption) covers(index uint64, call uint32) bool {
	return r.skipping && (index < r.stored.Index || index == r.stored.Index && call <= r.stored.Call)
}

// StoredPosition asks a durable state machine where to resume. For others it returns the zero Position.
// It refuses a state machine that has data of its own.
func StoredPosition(cluster id.Cluster, cfg api.SubscriptionConfig) (api.Position, error) {
	durable, ok := cfg.Machine.(api.Durable)
	_, isOwner := cfg.Machine.(api.DataOwner)
	switch {
	case !ok:
		return api.Position{}, checkOwnData(cfg.Machine)
	case !isOwner: // also with a position, or the program would first fail on a new disk
		return api.Position{}, fmt.Errorf("%w: a durable state machine needs the method HasOwnData() (bool, error) of copycat.DataOwner, "+
			"which keeps Restore from erasing data that the structure lacks", api.ErrStateMachine)
	case extensionsOf(cfg.Machine).applier == nil:
		return api.Position{}, fmt.Errorf("%w: a durable state machine needs ApplyCommit, which passes the position to store", api.ErrStateMachine)
	}
	p, err := durable.AppliedPosition()
	if err != nil {
		return p, fmt.Errorf("%w: AppliedPosition: %w", api.ErrStateMachine, err)
	}
	if p.IsZero() {
		return p, checkOwnData(cfg.Machine)
	}
	if position.PartsOf(p).IsInsideCall() {
		return p, fmt.Errorf("%w: AppliedPosition: %s is inside a call, whose other changes would be skipped: store Commit.Position", api.ErrStateMachine, p)
	}
	return p, position.CheckHistory(position.PartsOf(p), position.Parts{Cluster: cluster, Group: id.Group{Structure: cfg.Structure}})
}

// ResumeAt takes the result of StoredPosition, before the subscription is attached or served.
func (s *Subscription) ResumeAt(p api.Position) {
	if s.machine == nil || s.machine.durable == nil {
		return
	}
	s.machine.recovering = true
	if p.IsZero() {
		s.machine.unpositioned = true
		s.machine.progress.partial.Store(true) // a crash may have interrupted Restore
		return
	}
	s.machine.resume = resumption{stored: position.PartsOf(p), skipping: true}
	s.machine.progress.reached.raise(position.PartsOf(p))
	s.evidence.noteNoInitial()
	s.delivery.holdsState.Store(true)
	s.delivery.providerAsked.Store(true)
}

// CheckGroup returns ErrForeignPosition if the subscription resumes from another group's position.
func (p Port) CheckGroup(g id.Group) error {
	m := p.s.machine
	if m == nil || m.resume.stored.Index == 0 {
		return nil
	}
	return position.CheckHistory(m.resume.stored, position.Parts{Cluster: m.cluster, Group: g})
}

// CheckSession returns ErrForeignPosition if a new session shows that the log lacks the stored position, as
// after a restore from a backup. A session's ID is the index of an entry that is newer than that position.
func (p Port) CheckSession(session uint64, hasBase bool) error {
	m := p.s.machine
	if m == nil || m.resume.stored.Index == 0 || hasBase && session > m.resume.stored.Index {
		return nil
	}
	return fmt.Errorf("%w: the log has no entry %d", position.ErrForeignPosition, m.resume.stored.Index)
}

// resumesAfter reports whether the machine has all that a snapshot with this state holds.
func (m *machine) resumesAfter(at *grouplog.State) bool {
	if !m.resume.skipping || at.Index > m.resume.stored.Index {
		return false
	}
	m.verifyStored(at)
	return true
}

// skipEntry removes from an entry's delivery what the machine has stored.
func (m *machine) skipEntry(at *grouplog.State, e *grouplog.Delivery) {
	if at.Index > m.resume.stored.Index {
		m.resume.skipping = false
		return
	}
	m.verifyStored(at)
	if e.Kind == grouplog.DeliverBase || m.resume.covers(at.Index, position.CallLast) {
		clear(e.Payloads)
		e.Kind = grouplog.DeliverNothing
	}
}

// verifyStored checks, at the stored index, that the log has the entry that the machine applied there.
func (m *machine) verifyStored(at *grouplog.State) {
	switch stored := m.resume.stored; {
	case at.Index != stored.Index || m.broken != nil:
	case at.Clock != stored.Time:
		m.fail(fmt.Errorf("group %s: %w: the log has a different entry %d", at.Group, position.ErrForeignPosition, at.Index), nil)
	default:
		m.skipped(api.Position(position.New(stored)))
	}
}

// savePosition has a durable state machine store that it is complete as of a snapshot's position.
func (m *machine) savePosition(at *grouplog.State) {
	if m.durable == nil || m.broken != nil {
		return
	}
	err := m.call("SavePosition", func() error { return m.durable.SavePosition(at.Position(m.cluster, position.CallLast)) })
	m.failStorage(err)
}
