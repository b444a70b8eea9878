package copycat

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/raftgroup"
)

// WithSessionTTL makes the subscription's session expire when its node cannot reach the leader for ttl,
// which ranges from one second to one year. An outage shorter than ttl does not end the session. Without
// this option, a session expires when its node has been down for Config.ReplaceAfter, one minute at least.
func WithSessionTTL(ttl time.Duration) SubscribeOption {
	return func(r *subscribeRequest) error {
		r.config.SessionTTL = ttl
		return raftgroup.CheckSessionTTL(ttl)
	}
}

// earlyExpiryTTL is the TTL of a session that expires early, unless WithSessionTTL sets another.
const earlyExpiryTTL = 5 * time.Second

// WithEarlyExpiry makes the subscription's session expire as soon as its node refuses connections, has restarted, or
// has been silent for about a second. Between distant data centers, half a second can be enough.
//
// The session is then no lease: state machines may see its end before Session.Done is closed. Whatever its owner does
// must be fenced, for example by ProposeInSession. A slow state machine does not end the session.
//
// The TTL still bounds how long an owner that is cut off believes in its session. It is five seconds, unless
// WithSessionTTL sets it.
func WithEarlyExpiry() SubscribeOption {
	return func(r *subscribeRequest) error {
		r.config.EarlyExpiry = true
		r.config.SessionTTL = cmp.Or(r.config.SessionTTL, earlyExpiryTTL)
		return nil
	}
}

// Session is one session of a subscription, as its owner sees it. It is safe for concurrent use.
type Session raftgroup.Session

// Session waits until the subscription has a live session, and returns it. After a session is lost, the
// subscription opens another one and proposes through that. A change that must belong to a particular
// session should therefore carry its ID, for ApplyCommit to compare with Commit.Session.
//
// The error wraps that of ctx, or the reason why the subscription has ended.
func (s *Subscription) Session(ctx context.Context) (*Session, error) {
	session, err := s.sub.Session(ctx)
	return (*Session)(session), err
}

// ProposeInSession is Propose for a change that commits in the given session of this subscription, or
// never. If that session has ended, the error is ErrProposalExpired or ErrNeverCommitted. Zero means any session.
// A node that proposes for another one uses it, so that the other can settle the change with CloseSession.
func (s *Subscription) ProposeInSession(ctx context.Context, session SessionID, change []byte) (result any, err error) {
	return s.sub.ProposeInSession(ctx, session, bytes.Clone(change))
}

// CloseSession ends a session of any subscription to this structure, and returns when that is committed.
// Nothing commits in the session afterwards. Its owner gets the warning ErrSessionEnded and opens another one.
// The errors are those of ReadBarrier, and ErrInvalidOptions for a session with a TTL.
func (s *Subscription) CloseSession(ctx context.Context, session SessionID) error {
	return s.sub.CloseSession(ctx, session)
}

// SessionStatus describes a live session of a structure.
type SessionStatus struct {
	ID     SessionID
	NodeID string
	// EarlyExpiry says that its subscription has [WithEarlyExpiry].
	EarlyExpiry bool
	// Preference says how much the structure prefers that node's data center. It is greatest for the one of
	// [WithPreferredDataCenter] or [SetPrimaryDataCenter], and falls along the list of [WithVoterDataCenters].
	// It is zero elsewhere.
	Preference int
}

// Sessions lists the live sessions of all subscriptions to the structure, oldest first. It asks only this node's
// replica, so it needs no quorum, and the answer may be stale. Do not call it from within the state machine.
func (s *Subscription) Sessions(ctx context.Context) ([]SessionStatus, error) {
	live, err := node.Sessions(ctx, s, s.id)
	if err != nil {
		return nil, fmt.Errorf("structure %s: list the sessions: %w", s.id, err)
	}
	all := make([]SessionStatus, len(live))
	for i, session := range live {
		all[i] = SessionStatus(session)
	}
	return all, nil
}

// ID returns the ID under which state machines see the session.
func (s *Session) ID() SessionID { return (*raftgroup.Session)(s).ID() }

// Done is closed when the session is lost or closed. With WithSessionTTL, that happens before any state
// machine sees the end, even in a partition. A paused process cannot react in time, so guard external
// resources with a fencing token, such as Commit.Serial. WithEarlyExpiry gives up that order.
func (s *Session) Done() <-chan struct{} { return (*raftgroup.Session)(s).Done() }

// Err is nil until Done is closed. Then it wraps ErrSessionEnded, and ErrClosed after Unsubscribe or Shutdown.
func (s *Session) Err() error { return (*raftgroup.Session)(s).Err() }
