package subscription

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Manual is a subscription without goroutines: a simulation, which runs
// everything on one thread, offers it proposals and takes commits from it. It
// runs the same window, delivery and rendezvous as a Subscription.
type Manual struct {
	s       *Subscription
	d       deliverer
	begun   bool
	offered Source // where the base was offered
	base    []byte
	based   bool
	ended   bool
	noted   uint64 // commits that steps had delivered directly at the last News
}

// NewManual drives a subscription in place of Start.
func NewManual(s *Subscription) *Manual {
	s.manual = true
	return &Manual{s: s, d: deliverer{delivery: &s.delivery}}
}

// Offer proposes p, unless the window is full or p is refused (the error says
// so): then it is not taken over.
func (m *Manual) Offer(p []byte) error {
	if isClosed(m.s.proposalsEnded) {
		return m.s.why()
	}
	if err := m.s.proposals.checkProposal(p); err != nil {
		return err
	}
	next := grouplog.Proposal{Payload: p}
	if !m.s.proposals.windowBytes.tryAcquire(next.Cost()) {
		return fmt.Errorf("%w: the window is full", api.ErrBusy)
	}
	if !m.s.proposals.enqueue(next) {
		return m.s.why()
	}
	return nil
}

// Leave unsubscribes: Poll goes on until all that was sent is delivered.
func (m *Manual) Leave() { m.s.proposals.seal() }

// Poll returns the next commit, or nil for a nil; ok is false if there is
// nothing now, ended true if there never will be. With a state machine, it makes all calls
// that are due instead, and ok is false.
func (m *Manual) Poll() (p []byte, ok, ended bool) {
	if !m.Begin() {
		ended = m.s.drainAt.Load() > 0 // nothing was ever delivered
		if ended && !m.ended {
			m.finish()
		}
		return nil, false, ended
	}
	if m.s.machine != nil {
		return nil, false, m.driveMachine()
	}
	if len(m.s.delivery.commits.ch) > 0 { // a step has delivered it directly
		return <-m.s.delivery.commits.ch, true, false
	}
	m.s.delivery.direct.reclaim()
	p, st := m.d.next()
	if st == stepAsk || st == stepSample {
		m.s.delivery.noteProviderAnswer(m.s.delivery.callProvider())
		p, st = m.d.next()
	}
	if st == stepWait && m.d.rendezvous == nil { // as in idle
		m.s.delivery.direct.lend(&m.d)
	}
	if st == stepEnd && !m.ended {
		m.finish()
	}
	return p, st == stepDeliver, st == stepEnd
}

// driveMachine is delivery.drive without the waits. It reports whether the subscription has ended.
func (m *Manual) driveMachine() (ended bool) {
	machine, d := m.s.machine, &m.d
	for !m.ended {
		st := stepDeliver // a failed restore is still due
		if d.rendezvous == nil || isClosed(d.rendezvous.done) {
			st = d.poll()
		}
		if st != stepDeliver {
			machine.caughtUp(d)
		}
		switch st {
		case stepDeliver:
			if !m.s.delivery.deliverToMachine(d) {
				return false
			}
		case stepAsk, stepSample:
			m.s.delivery.noteProviderAnswer(m.s.delivery.callProvider())
		case stepEnd:
			m.finish()
		default:
			return false
		}
	}
	return true
}

// Subscription returns the subscription that m drives.
func (m *Manual) Subscription() *Subscription { return m.s }

// finish does what Subscription.finish does. Nothing steps the group
// while the caller is here.
func (m *Manual) finish() {
	s := m.s
	m.ended = true
	s.owner.Unqueue()
	if g := s.proposals.leave(); g != nil {
		g.Detach(s)
	}
	s.endParts()
	s.owner.Remove()
}

// Begin brings the base if that is asked of this subscription, and reports
// whether delivery may begin.
func (m *Manual) Begin() bool {
	if m.begun {
		return true
	}
	select {
	case <-m.s.delivery.baseDue:
		data, err := m.s.delivery.callProvider()
		m.s.delivery.noteProviderAnswer(data, err)
		if err != nil {
			m.s.Report(fmt.Errorf("structure %s: base: %w", m.s.cfg.Structure, err))
			m.s.WantBase() // the next poll asks again
			return false
		}
		m.base, m.based = data, true
	default:
	}
	if g := m.s.source(); m.based && g != nil && g != m.offered {
		m.offered = g
		g.OfferBase(m.s, m.base)
	}
	m.begun = isClosed(m.s.delivery.begin)
	return m.begun
}

// News reports whether something was committed, or ended, since it was last
// asked: without that, Poll has nothing that it did not have then, but for a
// snapshot that can be read now.
func (m *Manual) News() bool {
	delivered := m.noted != m.s.delivery.commits.count.Load()
	m.noted = m.s.delivery.commits.count.Load()
	select {
	case <-m.s.delivery.news:
		return true
	default:
		return delivered
	}
}

// NextError takes the next error off the error channel's queue.
func (m *Manual) NextError() (error, bool) { //nolint:revive // the error is the value
	e, ok, _ := m.s.errs.next()
	if e.read != nil {
		e.read()
	}
	return e.err, ok
}

// Group names the group that the subscription hangs on; false: none now.
func (m *Manual) Group() (id.Group, bool) {
	g := m.s.source()
	if g == nil {
		return id.Group{}, false
	}
	return g.Key(), true
}

// Describe says where the subscription stands, for a simulation that has found
// something wrong.
func (m *Manual) Describe() string {
	s := m.s
	out := fmt.Sprintf("session %d, window: %s; inbox %d, begun %t, left %t", s.proposals.prop.Session, &s.proposals.prop, len(s.proposals.inbox), m.begun, s.drainAt.Load() > 0)
	if g := s.source(); g != nil {
		st := g.Status()
		out += fmt.Sprintf("; group %s replica %d %s, lead %d, applied %d, cursor at", g.Key(), st.Replica, st.Role, st.Leader, g.Applied())
	}
	if c := m.d.cursor.State; c != nil {
		out += fmt.Sprintf(" %d", c.Index)
	}
	return out
}
