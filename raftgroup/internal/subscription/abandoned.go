package subscription

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A proposal whose caller has given up is never sent again: the step drops it if it has not left, and
// replaces it by a void otherwise. A copy in the network may still win against that void. So each read round
// first waits for the log's decision, and a change that a linearizable read has missed never commits.

// undecided counts the proposals that were abandoned since the last read round began and may still commit.
// It is guarded by applyWaiters.mu.
type undecided struct {
	count   int
	decided chan struct{} // closed when count reaches zero
}

// addUndecidedLocked makes the next read round wait for a call of decideLocked.
func (w *applyWaiters) addUndecidedLocked() *undecided {
	if w.undecided == nil || w.undecided.count == 0 {
		w.undecided = &undecided{decided: make(chan struct{})}
	}
	w.undecided.count++
	return w.undecided
}

// decideLocked does nothing on nil.
func (u *undecided) decideLocked() {
	if u == nil {
		return
	}
	if u.count--; u.count == 0 {
		close(u.decided)
	}
}

// awaitAbandoned waits for the outcome of everything abandoned so far. Only read rounds call it, one at a
// time. It fails only when the subscription has ended.
func (q *Reads) awaitAbandoned() error {
	abandoned := q.progress.abandoned.Load() // first: each is undecided before it is counted
	if u := q.progress.takeUndecided(); u != nil && q.env.Tasks.Await(q.progress.ctx, u.decided) != nil {
		return q.progress.why()
	}
	q.settled.Store(abandoned)
	return nil
}

// takeUndecided returns what a read round that begins has to wait for, or nil.
func (w *applyWaiters) takeUndecided() (u *undecided) {
	w.mu.Lock()
	defer w.mu.Unlock()
	u, w.undecided = w.undecided, nil
	return u
}

// abandon gives up a proposal. It returns false if the reply has an answer after all.
func (ps *Proposals) abandon(r *reply) bool {
	defer ps.progress.expireCachedReads()
	if !ps.progress.forgetReply(r) {
		return !r.answered
	}
	ps.mu.Lock()
	ps.hasAbandoned = true
	ps.mu.Unlock()
	ps.wakeSource()
	return true
}

// expireCachedReads sends the next read through a read round, which settles what was abandoned. Even a
// change that has committed needs that, since a read delay may still hide it.
func (p *progress) expireCachedReads() { p.abandoned.Add(1) }

func isAbandoned(p *grouplog.Proposal) bool {
	r, waits := p.Waiter.(*reply)
	return waits && r.abandoned.Load()
}

// windowDelaysEnd reports whether an unsubscribed subscription has to wait for the outcomes in its window. Without
// a quorum it does not wait for abandoned proposals: their callers know that the outcome is unknown, and the log may
// never decide it.
func (ps *Proposals) windowDelaysEnd() bool {
	if ps.prop.Unsettled() == 0 {
		return false
	}
	return !ps.quorum.IsLost() || !ps.prop.All(isAbandoned)
}

// AbandonSession makes reads wait for SessionReplaced. The replica has stopped and reports unknown outcomes
// for proposals that can commit until their session is closed.
func (p Port) AbandonSession() {
	if w := p.s.proposals.progress; w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.oldSession == nil {
			w.oldSession = w.addUndecidedLocked()
		}
	}
}

// SessionReplaced notes that a new session has opened, which happens only after an abandoned one is closed.
func (p Port) SessionReplaced() {
	if w := p.s.proposals.progress; w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.oldSession.decideLocked()
		w.oldSession = nil
	}
}

// CloseSession implements raftgroup.Subscription.CloseSession, which has the contract.
func (q *Reads) CloseSession(ctx context.Context, session api.SessionID) error {
	for range q.env.Backoff(ctx, time.Millisecond, lastReadRetry) {
		q.progress.expireCachedReads()
		err := q.ReadBarrier(ctx) // the replica then knows of the session
		if g := q.source(); err == nil && g != nil {
			var ended bool
			if ended, err = g.CloseSession(ctx, uint64(session)); ended {
				return nil
			}
		}
		if err != nil {
			return fmt.Errorf("close session %d: %w", session, err)
		}
	}
	return fmt.Errorf("close session %d: %w", session, ctx.Err())
}
