package subscription

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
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

// Reads is the part of a subscription that tells when its state machine may be read. Barriers that begin
// while a round is in flight share the next one, so that a thousand readers cost what one does.
type Reads struct {
	*link
	progress *progress

	fresh     freshness
	local     atomic.Pointer[localReads] // nil before the first read with a delay
	settled   atomic.Uint32              // what progress.abandoned was when a read round last began to wait for them
	hasTimers bool

	mu       sync.Mutex // guards the rounds
	next     *readRound // nil: nobody waits for one to begin
	running  bool
	ended    bool
	inFlight []*readRound
	leaving  chan struct{} // readRound.left of the round that ended last
	took     time.Duration // by that round; 0: it had to be repeated
}

// ReadBarrier implements raftgroup.Subscription.ReadBarrier, which has the contract.
func (q *Reads) ReadBarrier(ctx context.Context) error {
	_, err := q.barrier(ctx)
	return err
}

// ReadTime implements raftgroup.Subscription.ReadTime, which has the contract.
func (q *Reads) ReadTime(ctx context.Context) (time.Time, error) {
	point, err := q.barrier(ctx)
	if point.Time == 0 {
		return time.Time{}, err
	}
	return time.Unix(0, point.Time), nil
}

// barrier is ReadBarrier, and returns the index that it has waited for with the leader's log time.
func (q *Reads) barrier(ctx context.Context) (ReadPoint, error) {
	var err error
	point, due, cached := q.cachedPoint(ctx)
	if !cached {
		point, err = q.await(ctx)
		due = point.Time
	}
	if err == nil {
		err = q.progress.awaitIndex(ctx, point.Index)
	}
	if err == nil {
		point.Index, err = q.awaitTimers(ctx, ReadPoint{Index: point.Index, Time: due})
	}
	if err != nil {
		return ReadPoint{}, fmt.Errorf("structure %s: read barrier: %w", q.cfg.Structure, err)
	}
	return point, nil
}

// await returns the result of the next round.
func (q *Reads) await(ctx context.Context) (ReadPoint, error) {
	r := q.join()
	if r == nil {
		return ReadPoint{}, q.progress.why()
	}
	defer q.leave(r)
	if q.env.Tasks.Await(ctx, r.done) != nil {
		return ReadPoint{}, q.owner.ExplainConflict(q.explainLeaderless(ctx.Err()))
	}
	return r.point, r.err
}

// confirm asks until there is an answer, or nobody waits for one.
func (q *Reads) confirm(r *readRound) (ReadPoint, error) {
	for {
		ctx, cancel := context.WithCancel(q.progress.ctx)
		q.asking(r, cancel)
		point, err := q.confirmUntil(ctx, r)
		cancel()
		if !errors.Is(err, errAskAgain) {
			return point, err
		}
		if q.progress.ctx.Err() != nil {
			return ReadPoint{}, q.progress.why()
		}
	}
}

var errAskAgain = errors.New("there is another leader")

// confirmUntil is confirm until ctx ends: errAskAgain.
func (q *Reads) confirmUntil(ctx context.Context, r *readRound) (ReadPoint, error) {
	for pause := firstReadRetry; ; pause = min(2*pause, lastReadRetry) {
		point, err := q.readIndex(ctx)
		switch {
		case err == nil:
			return point, nil
		case errors.Is(err, wire.ErrGone):
			return ReadPoint{}, fmt.Errorf("%w: %w", api.ErrDeleted, err)
		}
		q.mu.Lock()
		wanted := r.waiting > 0
		r.repeated, q.took = true, 0
		q.mu.Unlock()
		if !wanted {
			return ReadPoint{}, err
		}
		if q.env.Sleep(ctx, pause) != nil {
			return ReadPoint{}, errAskAgain
		}
	}
}

// end refuses further reads.
func (q *Reads) end() {
	q.mu.Lock()
	q.ended = true
	q.mu.Unlock()
}

// askLeader asks the leader up to where the log was committed when it was asked.
func (q *Reads) askLeader(ctx context.Context) (ReadPoint, error) {
	g := q.source()
	if g == nil {
		return ReadPoint{}, fmt.Errorf("structure %s: %w", q.cfg.Structure, api.ErrUnknownGroup)
	}
	return g.ReadIndex(ctx)
}
