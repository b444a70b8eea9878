package replica

import (
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/digestvote"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/keyholder"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// Session is a subscription together with the state that steps keep for it. It outlives its replica:
// when that is removed, the host attaches the session to the next one.
type Session struct {
	*subscription.Subscription
	firstBirth atomic.Uint64 // of the life that first answered a join for it; 0: none has

	// Owned by the step of the replica that it is attached to.
	replica          *Replica // nil while it waits for one
	port             subscription.Port
	prop             *grouplog.Proposer // the port's window
	incarnation      id.Incarnation     // of the group that it hung on first
	nonce            [16]byte           // of the SessionOpen under way
	abandonedSession uint64             // the last session that was given up, to be closed before another one opens; 0: none
	opening          retry.Backoff      // of the SessionOpen, and then of the expiry of a lost lease
	firstAsked       time.Time          // no SessionOpen with this nonce was proposed before, on the boot clock
	level            levelRequest
	keys             *keyholder.Holder
	voter            digestvote.Voter
	digests          sessionDigests
	refused          bool // the structure had no room for its session
	started          bool
	finished         bool
	kept             keptMaker
	movedAt          uint64 // delivered when its last replica was removed, with any snapshot up to there
	reclaimed        snapkeeper.Attempt
	base             []byte
	baseReady        bool
	basing           retry.Backoff // of the base
	refusing         retry.Backoff // of the refusal of a snapshot
	marking          retry.Backoff // of a TypedMachine's mark
	invitation       *invitation   // the last one; nil: there was none
	claims           uint8         // snapshots after which it has invited itself again
}

// NewSession creates a subscription that is not attached, and that nothing serves yet.
func NewSession(env *hostenv.Env, owner subscription.Owner, cfg api.SubscriptionConfig) *Session {
	sub, port := subscription.New(env, owner, cfg)
	return &Session{Subscription: sub, port: port, prop: port.Window(), keys: keyholder.New(sub.Config().Keyring, sub.Config().Relay)}
}

// NoteBirth records which incarnation first answered a join for this session.
func (s *Session) NoteBirth(birth uint64) { s.firstBirth.CompareAndSwap(0, birth) }

// settle reports a proposal's outcome to the subscription.
func (s *Session) settle(f grouplog.Settlement) {
	applied, cause := uint64(0), s.replica.health.Err()
	if st := s.replica.state; st != nil {
		if applied = st.Index; st.Deleted {
			cause = api.ErrDeleted
		}
	}
	s.port.Settle(f, applied, cause)
}

// requeue returns the session to the host, to wait for another replica.
func (s *Session) requeue(host Registry) {
	s.replica, s.movedAt = nil, s.port.Delivered()
	if s.port.ClearGroup() && !s.Dismissed() {
		host.Requeue(s)
	}
}

// isIdle reports whether a subscription waits for nothing from its group.
func (s *Session) isIdle(st *grouplog.State) bool {
	if s.prop.Unsettled() > 0 || s.nonce != ([16]byte{}) || s.hasLostLease() || len(s.voter.Pending(s.port.Digests(), s.prop.Session, st)) > 0 {
		return false
	}
	if s.awaitsTick() {
		return false
	}
	proposals, sealed := s.port.Inbox()
	switch {
	case proposals > 0 || sealed && !s.finished:
		return false
	case s.finished:
		return true
	}
	return s.prop.Session != 0 && st.BaseSet && !s.baseReady && s.keys.IsIdle(st) && !s.mustClaim()
}

// checkLife is not nil if a group is of another life of the structure than the
// one that the subscription began with.
func (s *Session) checkLife(g id.Group) error {
	switch first := s.firstBirth.Load(); {
	case s.incarnation == id.Incarnation{} && first != 0 && first < g.Incarnation.Birth:
		return api.ErrDeleted
	case s.incarnation == id.Incarnation{} || s.incarnation == g.Incarnation:
		return s.port.CheckGroup(g)
	case s.incarnation.Birth == g.Incarnation.Birth:
		return api.ErrRebuilt
	}
	return api.ErrDeleted
}
