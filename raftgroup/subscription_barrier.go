package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A read barrier asks the leader for an index that covers all that was committed
// anywhere before the question (ReadIndex: Ongaro's dissertation, section 6.4), and
// waits until the state machine here has applied that much. The leader has to know that
// it still leads. With three voters or two, a question of one of them is all that it needs.
// The question names the newest entry that is committed here, and a leader that lacks it refuses.

const (
	// A confirmation that failed is asked for again, as long as somebody waits:
	// there is no leader, or it has just changed. The pauses double.
	firstReadRetry = 10 * time.Millisecond
	lastReadRetry  = time.Second
)

// readRounds has the reads of one subscription confirmed: what is asked for while a
// round is under way shares the next one, so that a thousand readers cost what one does.
type readRounds struct {
	m       *machine
	serving sync.WaitGroup

	mu      sync.Mutex
	next    *readRound // nil: nobody waits for one to begin
	running bool
	ended   bool
	giveUp  context.CancelFunc // the question that was asked last; nil: none was
}

// readRound is one confirmation.
type readRound struct {
	waiting int // who wait for it, guarded by the rounds
	index   uint64
	err     error
	done    chan struct{} // closed: index or err are there
}

// ReadBarrier returns when the state machine has applied all that was committed
// anywhere before the call: what is read then is no older. It needs a quorum, writes
// nothing, and waits until ctx ends.
func (s *Subscription) ReadBarrier(ctx context.Context) error {
	q := &s.machine.reads
	r := q.join()
	if r == nil {
		return fmt.Errorf("structure %s: read barrier: %w", s.cfg.Structure, s.machine.why())
	}
	defer q.leave(r)
	var err error
	select {
	case <-r.done:
		err = r.err
	case <-ctx.Done():
		err = s.host.explainConflict(s.cfg.Structure, s.explainLeaderless(ctx.Err()))
	}
	if err == nil {
		err = s.machine.awaitIndex(ctx, r.index)
	}
	if err != nil {
		return fmt.Errorf("structure %s: read barrier: %w", s.cfg.Structure, err)
	}
	return nil
}

// join takes part in the next round; nil: there is none any more.
func (q *readRounds) join() *readRound {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return nil
	}
	if q.next == nil {
		q.next = &readRound{done: make(chan struct{})}
	}
	q.next.waiting++
	if !q.running {
		q.running = true
		q.serving.Go(q.serve)
	}
	return q.next
}

func (q *readRounds) leave(r *readRound) {
	q.mu.Lock()
	r.waiting--
	q.mu.Unlock()
}

// serve makes rounds as long as somebody waits for one.
func (q *readRounds) serve() {
	for {
		q.mu.Lock()
		r := q.next
		q.next = nil
		q.running = r != nil
		q.mu.Unlock()
		if r == nil {
			return
		}
		r.index, r.err = q.confirm(r)
		close(r.done)
	}
}

// confirm asks until there is an answer, or nobody waits for one.
func (q *readRounds) confirm(r *readRound) (uint64, error) {
	for {
		ctx, cancel := context.WithCancel(q.m.ctx)
		q.asking(cancel)
		index, err := q.confirmUntil(ctx, r)
		cancel()
		if !errors.Is(err, errAskAgain) {
			return index, err
		}
		if q.m.ctx.Err() != nil {
			return 0, q.m.why()
		}
	}
}

var errAskAgain = errors.New("there is another leader")

// confirmUntil is confirm until ctx ends: errAskAgain.
func (q *readRounds) confirmUntil(ctx context.Context, r *readRound) (uint64, error) {
	for pause := firstReadRetry; ; pause = min(2*pause, lastReadRetry) {
		index, err := q.m.sub.readIndex(ctx)
		switch {
		case err == nil:
			return index, nil
		case errors.Is(err, errGone):
			return 0, fmt.Errorf("%w: %w", ErrDeleted, err)
		}
		q.mu.Lock()
		wanted := r.waiting > 0
		q.mu.Unlock()
		if !wanted {
			return 0, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return 0, errAskAgain
		}
	}
}

// asking notes how the question that begins is given up.
func (q *readRounds) asking(giveUp context.CancelFunc) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.giveUp = giveUp
}

// askAgain gives up the question that is under way, or the pause behind it, since there is another leader: the old
// one may be silent, and all later reads wait for this one.
func (q *readRounds) askAgain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.giveUp != nil {
		q.giveUp()
	}
}

// end refuses further reads, and waits for the goroutine.
func (q *readRounds) end() {
	q.mu.Lock()
	q.ended = true
	q.mu.Unlock()
	q.serving.Wait()
}

// awaitIndex waits until the state machine has applied all up to an entry.
func (w *applyWaiters) awaitIndex(ctx context.Context, index uint64) error {
	if w.applied.Load() >= index {
		return nil
	}
	done := make(chan error, 1)
	w.awaitApplied(index, done)
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		w.forgetRead(done)
		return ctx.Err()
	}
}

// readIndex asks the leader up to where the log was committed when it was asked.
func (s *Subscription) readIndex(ctx context.Context) (uint64, error) {
	g := s.group.Load()
	if g == nil {
		return 0, fmt.Errorf("structure %s: %w", s.cfg.Structure, ErrUnknownGroup)
	}
	h := s.host
	within, cancel := h.tasks.Within(ctx, h.cfg.CallTimeout)
	defer cancel()
	type answer struct {
		index uint64      // if this replica leads
		at    logPosition // for the leader to check, if it does not
	}
	local, err := inStep(within, g, func(reply func(answer, error)) {
		g.readStep(func(index uint64, err error) { reply(answer{index, g.committedPosition()}, err) })
	})
	var nl *notLeader
	if !errors.As(err, &nl) || nl.leader.IsZero() {
		return local.index, err
	}
	question := g.named(g.self)
	question.Term, question.History = nl.term, local.at.encode()
	var resp grouppb.ReadResponse
	err = h.ask(within, nl.leader, methodRead, question, &resp)
	return resp.Index, err
}

// readStep replies with an index that covers all that was committed before, once a
// majority has confirmed that this replica leads.
func (g *Group) readStep(reply func(uint64, error)) {
	if g.rn != nil && g.inDispute() {
		reply(0, fmt.Errorf("group %s: %w", g.key, ErrHistoryConflict))
		return
	}
	q := &leadConfirmation{read: true}
	q.done = func(err error) {
		if err != nil { // there may be no state: a replica may wait for its snapshot
			reply(0, err)
			return
		}
		reply(max(q.index, g.state.Index), nil) // a lone voter's index may be too old: see answerConfirmations
	}
	g.confirmWith(q)
}

// serveRead answers a read barrier on another node: at once if the question itself confirms that
// this replica leads, and else see readStep.
func (h *Host) serveRead(ctx context.Context, request []byte) (protoMessage, error) {
	var question grouppb.ReplicaRequest
	g, err := h.replicaAsked(request, &question)
	if err != nil {
		return nil, err
	}
	index, err := inStep(ctx, g, func(reply func(uint64, error)) {
		if err := g.vetReader(&question); err != nil {
			reply(0, err)
			return
		}
		if !g.inDispute() && g.isConfirmedBy(&question) {
			g.awaitReach(reply)
			return
		}
		g.readStep(reply)
	})
	return &grouppb.ReadResponse{Index: index}, err
}

// awaitReach replies with an index that covers all that followers may have applied, once that is
// committed: if this leader dies before, its log behind the commit may never be anybody's, and who
// waited for it would wait for good.
func (g *Group) awaitReach(reply func(uint64, error)) {
	commit := g.rn.BasicStatus().GetCommit()
	index := max(commit, g.hints.reach(g.term()))
	switch {
	case index == commit:
		reply(index, nil)
	case len(g.confirmations) >= maxConfirmations:
		reply(0, fmt.Errorf("group %s: %w: too many questions", g.key, ErrBusy))
	default:
		g.confirmations = append(g.confirmations, &leadConfirmation{index: index, read: true, until: g.now.Add(g.host.cfg.CallTimeout), done: func(err error) { reply(index, err) }})
	}
}

// isConfirmedBy reports whether a question of a read confirms that this replica leads. The
// voter that asks was in this term when the read began. If it is a majority together with this
// replica, which still is, then nobody had committed anything in a later term by then: what
// a heartbeat to the others would have to find out. So it answers also if its disk is full: while
// those of all are, there is no other leader.
func (g *Group) isConfirmedBy(question *grouppb.ReplicaRequest) bool {
	if g.rn == nil || g.failure != nil || g.state.Deleted || question.Term == 0 || g.state.Term != question.Term || grouplog.IsJoint(g.state.Conf) {
		return false // without an entry of its own term, a leader does not know what is committed
	}
	if st := g.rn.BasicStatus(); st.RaftState != raft.StateLeader || st.GetTerm() != question.Term {
		return false
	}
	voters := g.state.Conf.GetVoters()
	return len(voters) <= 3 && question.Replica != uint64(g.self) && slices.Contains(voters, question.Replica) && slices.Contains(voters, uint64(g.self))
}
