package subscription

import (
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// The calls for one entry are, in order: OnTimer, OnSession for each event, OnEpoch, and then Apply or Capture.
// They depend only on the entry, the cursor's state and the machine's state. A snapshot holds both states,
// so a restored copy gets the same calls as one that replayed the log.

// extensions holds the optional interfaces of a state machine that any entry may need.
type extensions struct {
	applier  api.CommitApplier
	batcher  api.BatchApplier
	durable  api.Durable
	observer api.SessionObserver
	timers   api.TimerHandler
	epochs   api.EpochObserver
	sizer    api.StateSizer
	proxy    bool // see grouplog.Session.IsProxy
	borrows  bool // the machine neither keeps nor changes the bytes of changes
	handle   ability.ChannelHandle
	dropper  ability.Dropper
}

func extensionsOf(user api.StateMachine) (x extensions) {
	x.applier, _ = user.(api.CommitApplier)
	x.batcher, _ = user.(api.BatchApplier)
	x.durable, _ = user.(api.Durable)
	x.observer, _ = user.(api.SessionObserver)
	x.timers, _ = user.(api.TimerHandler)
	x.epochs, _ = user.(api.EpochObserver)
	x.sizer, _ = user.(api.StateSizer)
	_, x.borrows = user.(ability.Borrower)
	_, x.proxy = user.(ability.Proxy)
	x.handle, _ = user.(ability.ChannelHandle)
	x.dropper, _ = user.(ability.Dropper)
	return x
}

// needsLevel reports whether the machine depends on anything that feature level 0 lacks.
func (x *extensions) needsLevel() bool {
	return x.applier != nil || x.observer != nil || x.timers != nil || x.epochs != nil
}

// beginEntry makes the calls that precede an entry's changes.
func (m *machine) beginEntry(at *grouplog.State, e *grouplog.Delivery) {
	if m.timers != nil && m.broken == nil && at.BaseSet && !at.Deleted && !m.resume.covers(at.Index, position.CallTimer) {
		c := at.Commit(m.cluster, e, position.CallTimer, 0)
		_ = m.call("OnTimer", func() error {
			if deadline := m.timers.NextDeadline(); !deadline.IsZero() && !deadline.After(c.Time) {
				m.timers.OnTimer(c)
			}
			return nil
		})
	}
	for i, event := range e.Sessions {
		if m.observer == nil || m.broken != nil {
			break
		}
		call := position.CallFirstSession + uint32(i)
		if m.resume.covers(at.Index, call) {
			continue
		}
		c := at.Commit(m.cluster, e, call, event.Session)
		_ = m.call("OnSession", func() error { m.observer.OnSession(c, event.Change()); return nil })
	}
	if call := position.CallFirstSession + uint32(len(e.Sessions)); e.Epoch && m.epochs != nil && m.broken == nil && !m.resume.covers(at.Index, call) {
		c := at.Commit(m.cluster, e, call, 0)
		_ = m.call("OnEpoch", func() error { m.epochs.OnEpoch(c); return nil })
	}
}

// beginHistory is beginEntry for the base, once the machine has restored it.
func (m *machine) beginHistory(at *grouplog.State) {
	m.beginEntry(at, &grouplog.Delivery{Sessions: at.InitialSessionEvents(), Epoch: at.Epoch != nil})
}

// applyChanges calls ApplyCommit or Apply.
func (m *machine) applyChanges(at *grouplog.State, e *grouplog.Delivery) []any {
	if m.env.ObserveApply != nil {
		defer m.observeApply(m.env.Clock.Now())
	}
	if m.applier == nil {
		return m.cfg.Machine.Apply(e.First, e.Payloads)
	}
	return m.applier.ApplyCommit(at.Commit(m.cluster, e, position.CallLast, e.Proposer()), e.Payloads)
}

func (m *machine) observeApply(began time.Time) { m.env.ObserveApply(m.env.Clock.Now().Sub(began)) }
