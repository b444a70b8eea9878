package subscription

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lease"
)

// sessionSlot holds the lease of a state machine's latest session. It implements lease.Holder.
type sessionSlot struct {
	*link
	progress *progress

	mu       sync.Mutex
	lease    *lease.Lease
	ended    error         // why no session follows; nil: one may
	admitted bool          // the group has the feature level that the machine needs
	holdOff  time.Time     // see Port.HoldOff
	changed  chan struct{} // closed at the next change; nil while nobody waits
}

func (t *sessionSlot) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if change(); t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// awaitSlot waits until ready, which is called under the slot's lock, returns true.
func (t *sessionSlot) awaitSlot(ctx context.Context, ready func() bool) error {
	for {
		t.mu.Lock()
		if t.changed == nil {
			t.changed = make(chan struct{})
		}
		ok, ended, changed := ready(), t.ended, t.changed
		t.mu.Unlock()
		switch {
		case ok:
			return nil
		case ended != nil:
			return ended
		case t.env.Tasks.Await(ctx, changed) != nil:
			return t.explainLeaderless(ctx.Err())
		}
	}
}

// Session implements raftgroup.Subscription.Session, which has the contract.
func (s *Subscription) Session(ctx context.Context) (*lease.Lease, error) {
	return s.machine.slot.await(ctx)
}

func (t *sessionSlot) await(ctx context.Context) (*lease.Lease, error) {
	for {
		var l *lease.Lease
		err := t.awaitSlot(ctx, func() bool { l = t.lease; return l != nil && l.Err() == nil })
		if err == nil {
			if settled := l.Use(); settled != nil && t.env.Tasks.Await(ctx, settled) != nil {
				err = t.explainLeaderless(ctx.Err())
			}
		}
		if err == nil {
			err = t.awaitHoldOff(ctx, l)
		}
		if err == nil && t.revealsOpenSessions() {
			err = t.awaitVisible(ctx, uint64(l.ID()))
		}
		if err != nil {
			return nil, fmt.Errorf("structure %s: wait for a session: %w", t.cfg.Structure, err)
		}
		if l.Err() == nil {
			return l, nil
		}
	}
}

// closeWait bounds how long Unsubscribe waits for a group that may have lost its quorum.
const closeWait = 5 * time.Second

// awaitClosed waits until the log has the end of the last session, so that the process may exit without
// leaving what the session owns to its timeout.
func (s *Subscription) awaitClosed(ctx context.Context) {
	if l, g := s.Lease(), s.source(); l != nil && g != nil && s.Level() > grouplog.LevelBase {
		closing, cancel := s.env.Tasks.Within(ctx, closeWait)
		defer cancel()
		g.AwaitClosed(closing, uint64(l.ID()))
		_ = s.awaitVisible(ctx, g.Committed()) // a read delay may exceed closeWait
	}
}

// Lease returns the lease of the latest session, or nil. Only state machines have leases.
func (s *Subscription) Lease() *lease.Lease {
	if s.machine == nil {
		return nil
	}
	s.machine.slot.mu.Lock()
	defer s.machine.slot.mu.Unlock()
	return s.machine.slot.lease
}

// EndLease tells the owner that its session has ended, or is about to.
func (s *Subscription) EndLease(cause error) {
	if !errors.Is(cause, api.ErrSessionEnded) {
		cause = fmt.Errorf("%w: %w", api.ErrSessionEnded, cause)
	}
	if l := s.Lease(); l != nil {
		l.End(cause)
	}
}

// endSessions ends the last lease of a subscription with a state machine.
func (s *Subscription) endSessions() {
	t, why := &s.machine.slot, s.machine.progress.why()
	t.update(func() { t.ended = why })
	s.EndLease(why)
}

// OpenSession records a session that was first proposed at asked, and has it kept alive.
func (p Port) OpenSession(keeper *lease.Keeper, group id.Group, session uint64, asked time.Time) {
	s := p.s
	if s.session.Store(session); s.machine == nil {
		return
	}
	l := lease.New(s.env, &s.machine.slot, group, session, s.cfg.SessionTTL, asked)
	if s.cfg.SessionTTL > 0 {
		keeper.Keep(l)
	}
	s.machine.slot.update(func() { s.machine.slot.lease = l })
}

// LeaderChanged follows a published change of the leader or the term, or a move to another replica.
func (p Port) LeaderChanged() {
	if l := p.s.Lease(); l != nil {
		l.LeaderChanged()
	}
}

// EndSession records that the subscription has no session.
func (p Port) EndSession(cause error) {
	p.s.session.Store(0)
	p.s.EndLease(cause)
}

// Closing ends the lease of a subscription that is ending. It precedes the proposal to close the session.
func (p Port) Closing() {
	if p.s.machine != nil {
		p.s.endSessions()
	}
}

func (t *sessionSlot) Status() lease.HolderStatus {
	g := t.source()
	if g == nil {
		return lease.HolderStatus{}
	}
	st := g.Status()
	status := lease.HolderStatus{
		Leader: st.LeaderNode, Term: st.Term, Running: !st.Failed && (!st.DiskFull || g.QuorumFull()), // then it writes into the reserve
		Committed: st.Commit, Applied: t.progress.applied.Load(),
	}
	if t.cfg.EarlyExpiry { // a slow state machine must not end the session
		status.Applied = g.Applied()
	}
	if user, ok := t.cfg.Machine.(ability.SessionUser); ok {
		status.Unused = !user.ReliesOnSession()
	}
	if t.gate.Load() != nil && status.Applied >= g.Applied() {
		status.Hidden = g.Committed()
	}
	return status
}

func (t *sessionSlot) Wake() { t.wakeSource() }

// revealsOpenSessions reports whether a read could miss a session that its owner already has. A state
// machine that rules that out spares its first proposal in a session a second delay.
func (t *sessionSlot) revealsOpenSessions() bool {
	_, hides := t.cfg.Machine.(ability.SessionHider)
	return !hides
}
