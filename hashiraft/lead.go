package hashiraft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

const (
	// leadLevel is the feature level of claims, and of snapshots with a term.
	leadLevel = 5
	// resignedPause is how long a process leaves the next term to the others. It would otherwise win again,
	// because it is the first to know of its resignation.
	resignedPause = time.Second
	// retryPause separates the attempts to claim or resign on a replica that refuses proposals.
	retryPause = 50 * time.Millisecond
)

// AsCandidate lets this process call [Group.Lead]. [Group.LeaderWithID] reports id and address while it leads.
// CopyCat does not use them otherwise. Each may have 1,024 bytes, and id must not be empty.
//
// The subscription's session then has copycat.WithEarlyExpiry.
func AsCandidate(id raft.ServerID, address raft.ServerAddress) Option {
	return func(o *options) {
		o.candidate = &candidate{id, address}
		o.subscribe = append(o.subscribe, copycat.WithEarlyExpiry())
	}
}

func (c candidate) check() error {
	if c.id == "" || len(c.id) > maxNameBytes || len(c.address) > maxNameBytes {
		return fmt.Errorf("%w: AsCandidate needs an ID of 1 to %d bytes, and an address of at most as many", copycat.ErrConfig, maxNameBytes)
	}
	return nil
}

// campaign is the state of a Group that was opened with AsCandidate.
type campaign struct {
	candidate
	sub   *copycat.Subscription
	terms *termBoard

	// turn is held by the call of Lead that campaigns. If that leaves a claim behind, its withdrawal inherits the turn.
	turn   chan struct{}
	began  time.Time              // when this process first campaigned; guarded by turn
	latest atomic.Pointer[Leader] // nil before this process's first term
}

// Lead waits until this process leads, and the FSM has applied all commands of earlier terms. While the process
// leads, Lead returns its present Leader. ctx bounds the wait, not the term, and one that has ended always gives its error.
//
// A candidate in the structure's preferred data center wins before the others. After a resignation, a candidate
// that has not resigned in the last minute comes first, wherever it runs.
//
// The first call raises the structure to feature level 5, permanently.
// Without [AsCandidate] the error is copycat.ErrConfig. Any other error
// wraps that of ctx, or the reason why the subscription has ended.
func (g *Group) Lead(ctx context.Context) (*Leader, error) {
	if g.campaign == nil {
		return nil, fmt.Errorf("%w: Lead needs a Group that was opened with AsCandidate", copycat.ErrConfig)
	}
	ctx, stop := g.sub.QuorumContext(ctx)
	defer stop()
	l, err := g.campaign.lead(ctx)
	if err != nil {
		return nil, fmt.Errorf("lead: %w", err)
	}
	return l, nil
}

// Leader returns what Lead has returned for the present term, or nil unless this process leads. It never waits, so a
// request handler can call it. A leader that is cut off learns of its end up to six seconds late, so call
// [Leader.Verify] before you answer a read.
func (g *Group) Leader() *Leader {
	if g.campaign == nil || g.Err() != nil {
		return nil
	}
	if l := g.campaign.latest.Load(); l != nil && l.leads() {
		return l
	}
	return nil
}

// LeaderWithID returns the address and the ID of the leader, as far as the local FSM has applied the log. Both are
// empty while nobody leads, after Done, and once this node has been without a quorum for five election timeouts. Until
// then, a node that is cut off may name a former leader. A candidate names itself only while [Group.Leader] is not nil,
// so a handler never forwards to its own server. It never waits.
func (g *Group) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	t := g.machine.terms.get()
	namesSelf := g.campaign != nil && t.leader.id == g.campaign.id
	isFormerTerm := namesSelf && g.Leader() == nil // as from before a restart
	if isFormerTerm || g.Err() != nil || g.quorum.isLost(g.sub) {
		return "", ""
	}
	return t.leader.address, t.leader.id
}

func (c *campaign) lead(ctx context.Context) (*Leader, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case c.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if c.began.IsZero() {
		c.began = time.Now()
	}
	l, claimedIn, err := c.win(ctx)
	if claimedIn == nil {
		<-c.turn
		return l, err
	}
	go func() { // it ends with the session at the latest
		defer func() { <-c.turn }()
		inSession, cancel := during(c.sub, claimedIn)
		defer cancel(nil)
		resign(inSession, c.sub, claimedIn)
	}()
	return nil, err
}

// win campaigns until this process leads. If it fails with a claim that may yet commit, it returns that claim's session.
func (c *campaign) win(ctx context.Context) (_ *Leader, claimedIn *copycat.Session, _ error) {
	if last := c.latest.Load(); last != nil {
		if last.leads() {
			return last, nil, nil
		}
		if err := c.await(ctx, last.over, nil); err != nil {
			return nil, nil, err
		}
	}
	if err := c.sub.RequireFeatureLevel(ctx, leadLevel); err != nil {
		return nil, nil, err
	}
	for {
		session, err := c.awaitVacancy(ctx)
		if err != nil {
			return nil, claimedIn, err
		}
		// The result arrives once the FSM has applied the claim, and so all commands before it.
		_, err = c.sub.ProposeInSession(ctx, session.ID(), c.claim())
		if errors.Is(err, copycat.ErrOutcomeUnknown) {
			claimedIn = session
		}
		if !isCommitted(err) {
			pause(ctx, retryPause)
			continue
		}
		if t := c.terms.get(); t.session == session.ID() && session.Err() == nil {
			l := newLeader(c.sub, c.terms, session, t.number)
			c.latest.Store(l)
			return l, nil, nil
		}
	}
}

// awaitVacancy waits until the subscription has a session, no other session leads, and better candidates have had
// their chance. Its own session leads after a claim whose outcome was unknown.
func (c *campaign) awaitVacancy(ctx context.Context) (*copycat.Session, error) {
	for {
		session, err := c.sub.Session(ctx)
		if err = cmp.Or(err, c.sub.Err(), ctx.Err()); err != nil {
			return nil, err
		}
		t, changed := c.terms.watch()
		stopTimer := func() bool { return false }
		switch t.session {
		case session.ID():
			return session, nil
		case 0:
			delay := c.delay(ctx, session.ID())
			if delay <= 0 {
				return session, nil
			}
			stopTimer = time.AfterFunc(delay, c.terms.wake).Stop
		}
		err = c.await(ctx, changed, session.Done())
		if stopTimer(); err != nil {
			return nil, err
		}
	}
}

// await waits until one of two channels is closed. It fails if ctx or the subscription ends first.
func (c *campaign) await(ctx context.Context, one, other <-chan struct{}) error {
	select {
	case <-one:
	case <-other:
	case <-c.sub.Done():
		return c.sub.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// during returns a context that ends with a session, or when the FSM stops. Its cause is then raft.ErrLeadershipLost.
func during(sub *copycat.Subscription, session *copycat.Session) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(context.Background())
	go func() {
		select {
		case <-session.Done():
		case <-sub.Done():
		case <-ctx.Done():
		}
		cancel(raft.ErrLeadershipLost)
	}()
	return ctx, cancel
}

// resign proposes a resignation until it has committed, or inSession has ended. A session's changes keep their order,
// so the resignation follows any claim or command whose call has returned, even with an unknown outcome. It does not
// wait for disk space, because a full disk is a reason to resign.
func resign(inSession context.Context, sub *copycat.Subscription, session *copycat.Session) (committed bool) {
	for inSession.Err() == nil {
		_, err := sub.ProposeInSession(copycat.UseDiskReserve(inSession), session.ID(), resignation)
		if isCommitted(err) {
			return true
		}
		pause(inSession, retryPause)
	}
	return false
}

// isCommitted reports whether a proposal that has returned err is known to be in the log.
func isCommitted(err error) bool { return err == nil || errors.Is(err, copycat.ErrNoResult) }

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
