package subscription

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/readdelay"
)

// link is what the parts of a subscription share: its host, its replica, its error channel and how far it
// is from its end. It knows none of the parts.
type link struct {
	env    *hostenv.Env
	owner  Owner
	cfg    api.SubscriptionConfig
	manual bool // driven by a Manual: nothing may wait

	errs      *errorQueue
	obstacles obstacles
	evidence  stateEvidence
	endSignal ending.Signal
	quorum    quorumWatch

	group   atomic.Pointer[Source]         // nil until a replica is here; written under Proposals.mu
	gate    atomic.Pointer[readdelay.Gate] // of its replica, or its last; nil without a read delay
	session atomic.Uint64                  // 0 while there is none
	owed    atomic.Uint64                  // index up to which entries with its own changes were settled

	// The stages of the end. The first four change under Proposals.mu, so that no proposal enters behind them.
	cause          atomic.Pointer[error] // why the structure cannot be subscribed to any more; nil: it can
	stop           chan struct{}         // closed: the host shuts down
	proposalsEnded chan struct{}         // closed with the first of those two: no proposal is taken any more
	sealed         atomic.Bool           // the user has unsubscribed: nothing more comes into the inbox
	drainAt        atomic.Uint64         // deliver up to here and close; stored +1, 0: not draining
	commitsClosed  chan struct{}         // closed: the commit channel is closed, so that everybody can know of the end
}

// source returns the replica that the subscription is attached to, or nil.
func (l *link) source() Source {
	if g := l.group.Load(); g != nil {
		return *g
	}
	return nil
}

// wakeInTurn schedules a step of the replica, if there is one. See Source.Wake.
func (l *link) wakeInTurn() {
	if g := l.source(); g != nil {
		g.Wake()
	}
}

func (l *link) wakeSource() {
	if g := l.source(); g != nil {
		g.WakeNow()
	}
}

// explainLeaderless is an error with, where the subscription's group has no leader, who is
// missing for one. It also names a Restore that fails.
func (l *link) explainLeaderless(err error) error {
	err = l.explainUnloaded(err)
	g := l.source()
	if g == nil {
		return err
	}
	return l.owner.ExplainLeaderless(g.Status(), err)
}

// explainUnloaded adds the cause to the error of a wait, while the state machine cannot load its snapshot.
func (l *link) explainUnloaded(err error) error {
	if cause := l.obstacles.failedLoad.Load(); cause != nil {
		return fmt.Errorf("%w; the snapshot does not load: %w", err, *cause)
	}
	if l.obstacles.doubted.Load() {
		return fmt.Errorf("%w; the replay differs from a digest in the log, and only a quorum can tell whether a newer one follows", err)
	}
	return err
}

// report puts a warning on the error channel; it never blocks.
func (l *link) report(err error) {
	if errors.Is(err, api.ErrSlowConsumer) {
		l.owner.NoteSlowConsumer()
	}
	l.obstacles.note(l.forStatus(err))
	if g := l.source(); g != nil && isProviderFault(err) {
		g.NoteError(l.forStatus(err))
	}
	l.errs.warn(err)
}

// leaving reports whether the subscription ends, by its user or by the host.
func (l *link) leaving() bool {
	return isClosed(l.stop) || l.drainAt.Load() > 0
}

// why says why proposals are not taken any more.
func (l *link) why() error {
	if cause := l.cause.Load(); cause != nil {
		return *cause
	}
	return api.ErrClosed
}

// expectsNoReplica reports whether a subscription that ends, and has no replica that
// runs, cannot count on another one: its structure is gone, none is got for its
// sake, or this node's log takes none any more. Until then one is got for it as
// for any other.
func (l *link) expectsNoReplica() bool {
	return l.cause.Load() != nil || isClosed(l.stop) || l.sealed.Load() && (l.cfg.Passive || l.env.LogHasFailed())
}

// strandedTries is how often a stranded subscription tries to read what the disk refuses, with
// pauses of baseRetry: other replicas may have it (replica/repair.go).
const strandedTries = 30

// isStranded reports whether a subscription that ends has no replica that runs, and expects none.
func (l *link) isStranded() bool {
	g := l.source()
	return (g == nil || g.Status().Failed) && l.expectsNoReplica()
}

// pause waits, unless the subscription is stopped meanwhile.
func (l *link) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-l.stop:
		return false
	}
}

// isClosed reports whether a channel on which nothing is sent is closed.
func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}
