package hashiraft

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

const (
	// resignGrace is how long a resignation waits for the commands in flight. A hung FSM would never answer them.
	resignGrace = time.Second
	// resignWait is how long Resign waits under a context that ends with the term.
	resignWait = 3 * time.Second
)

// Leader is one term in which this process leads. It is safe for concurrent use.
//
// Its commands are fenced: each is applied before the next term begins, or never. A Leader proposes only in the session
// that claimed the term, and no other claim succeeds until that session has ended or resigned.
type Leader struct {
	sub     *copycat.Subscription
	terms   *termBoard
	session *copycat.Session
	term    uint64

	inSession context.Context // the parent of the next two
	inTerm    context.Context
	endTerm   context.CancelCauseFunc
	inFlight  context.Context // of the commands, which outlast a resignation by resignGrace
	abandon   context.CancelFunc

	mu       sync.Mutex
	closed   bool           // no command may begin, because the resignation must be the last change
	commands sync.WaitGroup // in flight

	resigned chan struct{} // closed when a resignation has committed
	over     chan struct{} // closed when this process may campaign again
}

func newLeader(sub *copycat.Subscription, terms *termBoard, session *copycat.Session, term uint64) *Leader {
	l := &Leader{sub: sub, terms: terms, session: session, term: term, resigned: make(chan struct{}), over: make(chan struct{})}
	var release context.CancelCauseFunc
	l.inSession, release = during(sub, session)
	l.inTerm, l.endTerm = context.WithCancelCause(l.inSession)
	l.inFlight, l.abandon = context.WithCancel(l.inSession)
	context.AfterFunc(l.inTerm, func() {
		defer close(l.over)
		defer release(nil)
		l.finish()
	})
	return l
}

// finish follows the end of the term for this process. Unless the session has ended too, it ends the term in the log.
func (l *Leader) finish() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	grace := time.AfterFunc(resignGrace, l.abandon)
	l.commands.Wait()
	grace.Stop()
	if resign(l.inSession, l.sub, l.session) {
		close(l.resigned)
		pause(l.inSession, resignedPause)
	}
}

// leads reports whether the term goes on, as far as this process knows. It reads the clock, so it is right even just
// after the process was paused.
func (l *Leader) leads() bool {
	if l.session.Err() != nil {
		l.endTerm(raft.ErrLeadershipLost)
	}
	return l.inTerm.Err() == nil
}

// Context returns a context that ends with the term. Its cause is then raft.ErrLeadershipLost. A leader that is cut
// off learns of that up to six seconds late, so the next term may have begun.
func (l *Leader) Context() context.Context { return l.inTerm }

// Term returns the number of the term, which the logs carry. It is greater than that of every earlier leader, also after
// a restore or a promotion, so it can serve as a fencing token. The numbers are not consecutive.
func (l *Leader) Term() uint64 { return l.term }

// Apply is [Group.Apply] for a command that is applied in this term or never.
//
// After raft.ErrNotLeader, the command is never applied. After raft.ErrLeadershipLost or a timeout it may be, but
// only before the next term. Those two errors are not wrapped.
func (l *Leader) Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture {
	return l.ApplyLog(raft.Log{Data: cmd}, timeout)
}

// ApplyLog is Apply for the Data and Extensions of a log. It ignores the other fields.
func (l *Leader) ApplyLog(log raft.Log, timeout time.Duration) raft.ApplyFuture {
	return l.ApplyContext(commitWithin(timeout), log)
}

// ApplyContext is ApplyLog with a context, which bounds the whole call, including the wait for the FSM.
func (l *Leader) ApplyContext(ctx context.Context, log raft.Log) raft.ApplyFuture {
	if !l.beginCommand() {
		return future{err: raft.ErrNotLeader}
	}
	defer l.commands.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.inFlight, cancel)()
	result, err := l.sub.ProposeInSession(ctx, l.session.ID(), encodeChange(log))
	if applied, ok := result.(future); ok && err == nil {
		return applied
	}
	if !isCommitted(err) && !l.leads() {
		err = raft.ErrLeadershipLost
	}
	return future{err: err}
}

func (l *Leader) beginCommand() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || !l.leads() {
		return false
	}
	l.commands.Add(1)
	return true
}

// Verify is raft.Raft.VerifyLeader, except that it returns only when the future is complete. Its error is nil if the
// term had not ended when Verify was called, and the FSM then has all commands that were committed before.
// It is raft.ErrNotLeader if the term has ended. Verify writes nothing. timeout bounds the call, unless it is 0.
func (l *Leader) Verify(timeout time.Duration) raft.Future {
	ctx, cancel := within(l.inTerm, timeout)
	defer cancel()
	err := l.sub.ReadBarrier(ctx)
	// A term can end in the log while its session lives: a postponed epoch ends it when it begins.
	if t := l.terms.get(); t.number != l.term || t.session == 0 {
		l.endTerm(raft.ErrLeadershipLost)
	}
	if !l.leads() {
		err = raft.ErrNotLeader
	}
	return future{err: err}
}

// Resign ends the term, and waits until the FSM has applied the resignation. Commands in flight get a second to
// finish first. Another candidate then wins, if one is waiting: this process does not campaign for a second.
//
// If ctx ends first, the resignation continues in the background. The error is raft.ErrNotLeader if the term had
// already ended, and raft.ErrLeadershipLost if it was lost meanwhile. ctx may derive from [Leader.Context]: the call
// then waits up to three seconds, or until an earlier deadline of ctx.
func (l *Leader) Resign(ctx context.Context) error {
	if !l.leads() {
		return raft.ErrNotLeader
	}
	wasLive := ctx.Err() == nil
	l.endTerm(raft.ErrLeadershipLost)
	err := l.awaitResignation(ctx)
	if endedByThisCall := wasLive && errors.Is(context.Cause(ctx), raft.ErrLeadershipLost); err == nil || !endedByThisCall {
		return err
	}
	wait := resignWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), wait)
	defer cancel()
	return l.awaitResignation(ctx)
}

func (l *Leader) awaitResignation(ctx context.Context) error {
	select {
	case <-l.resigned:
	case <-l.over:
	case <-ctx.Done():
		return fmt.Errorf("resign: %w", ctx.Err())
	}
	select {
	case <-l.resigned:
		return nil
	default:
		return raft.ErrLeadershipLost
	}
}
