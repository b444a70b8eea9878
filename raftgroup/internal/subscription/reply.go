package subscription

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// reply is what a ProposeAndWait waits for: what became of its change.
type reply struct {
	session   uint64 // and number, under which it was committed
	number    uint64
	index     uint64 // of its entry, or of a later one behind which it is known to be committed
	result    any
	err       error
	done      chan struct{} // closed, or holds a token if pooled: result and err are there
	pooled    bool
	delayed   bool        // by a read delay, after its commit
	abandoned atomic.Bool // nobody waits any more

	// Guarded by applyWaiters.mu.
	settled  bool       // the step has reported the outcome
	answered bool       // result and err are set
	counted  bool       // in applyWaiters.returning
	awaited  *undecided // not nil if it was abandoned before it was settled
}

// answer sets the outcome, under applyWaiters.mu. A call of wake must follow.
func (r *reply) answer(result any, err error) {
	r.result, r.err, r.answered = result, err, true
}

// refuse answers with an error and wakes the caller.
func (r *reply) refuse(err error) {
	r.answer(nil, err)
	r.wake()
}

func (r *reply) wake() {
	if r.pooled {
		r.done <- struct{}{} // the caller may reuse r from here on
	} else {
		close(r.done)
	}
}

// newReply reuses replies: with thousands of callers allocations are expensive, because every garbage
// collection scans their stacks. A host's own Tasks get a new reply, since their Await may need a closed channel.
func (ps *Proposals) newReply() *reply {
	if r, ok := ps.env.Replies.Get().(*reply); ok {
		return r
	}
	_, pooled := ps.env.Tasks.(api.GoTasks)
	return &reply{done: make(chan struct{}, 1), pooled: pooled}
}

// take returns the answer, which the caller has received, and frees r.
func (r *reply) take(pool *sync.Pool) (any, error) {
	result, err := r.result, r.err
	if r.pooled && !r.abandoned.Load() {
		r.result, r.err, r.settled, r.answered, r.counted = nil, nil, false, false, false
		pool.Put(r)
	}
	return result, err
}

// applyWaiters knows who waits for the state machine to have come to some entry.
//
// Whoever begins to wait counts itself in count, and then looks at how far the state
// machine is; delivery says how far it is, and then looks at count: so one of the two
// sees the other. A reply is there before its entry may be delivered, unless another
// replica has told what became of it: only then can the state machine be past it already.
type applyWaiters struct {
	count     atomic.Int32
	returning atomic.Int32  // callers whose change is committed and not hidden, and who are still inside ProposeAndWait
	applied   atomic.Uint64 // index of the entry up to which all is applied
	noResults bool          // the state machine returns none, so a change succeeds however it has arrived

	mu      sync.Mutex
	replies []*reply      // of changes that are committed, in their order
	reads   []*readWaiter // of read barriers
	ended   error         // nil: delivery goes on

	undecided  *undecided // what the next read round waits for; may be nil
	oldSession *undecided // see Port.AbandonSession
}

// readWaiter is told when all up to an entry is applied.
type readWaiter struct {
	index uint64
	err   error
	done  chan struct{} // closed: err is set
}

func (r *readWaiter) answer(err error) {
	r.err = err
	close(r.done)
}

// committed notes that somebody waits for the result of a change that is committed.
func (w *applyWaiters) committed(r *reply) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.settleLocked()
	w.count.Add(1)
	switch {
	case w.ended != nil:
		r.refuse(noResult(w.ended))
	case w.applied.Load() >= r.index:
		r.refuse(api.ErrNoResult)
	case !r.abandoned.Load():
		if !r.delayed {
			w.expectLocked(r)
		}
		w.replies = append(w.replies, r)
		return
	}
	w.count.Add(-1)
}

// failed answers a proposal that is not committed, or may not be.
func (w *applyWaiters) failed(r *reply, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.settleLocked()
	r.refuse(err)
}

// isSettled reports whether the step has reported a proposal's outcome.
func (w *applyWaiters) isSettled(r *reply) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return r.settled
}

func (r *reply) settleLocked() {
	r.settled = true
	r.awaited.decideLocked()
}

// awaitApplied has r answered when all up to its entry is applied.
func (w *applyWaiters) awaitApplied(r *readWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended != nil {
		r.answer(w.ended)
		return
	}
	w.count.Add(1)
	w.reads = append(w.reads, r)
	w.answerReadsLocked(w.applied.Load())
}

// advance notes that all up to an entry is applied. What was applied last, unless it is nil,
// had these results.
func (w *applyWaiters) advance(index uint64, last *grouplog.Delivery, results []any) {
	w.applied.Store(index)
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	n := w.answerRepliesLocked(index, last, results)
	answered := w.replies[:n]
	w.replies = w.replies[n:]
	w.count.Add(int32(-n))
	w.answerReadsLocked(index)
	w.mu.Unlock()
	// Waking thousands of callers takes milliseconds, and the step needs mu for the next commit.
	for _, r := range answered {
		r.wake()
	}
	clear(answered)
}

// answerRepliesLocked answers the first replies, as far as advance's arguments decide them, and returns how many.
func (w *applyWaiters) answerRepliesLocked(index uint64, last *grouplog.Delivery, results []any) int {
	var at grouplog.PayloadFinder
	if last != nil {
		at = last.Finder()
	}
	for n, r := range w.replies {
		i := -1
		if last != nil {
			i = at.Find(r.session, r.number)
		}
		switch {
		case i >= 0 && i < len(results):
			r.answer(results[i], nil)
		case i >= 0, w.noResults && r.index <= index:
			r.answer(nil, nil)
		case r.index <= index || last != nil && last.IsBehind(r.session, r.number):
			r.answer(nil, api.ErrNoResult)
		default:
			return n
		}
		w.expectLocked(r)
	}
	return len(w.replies)
}

// forgetReply lets go of a reply that nobody waits for any more, and reports whether its proposal is pending.
func (w *applyWaiters) forgetReply(r *reply) (pending bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.abandoned.Store(true)
	if !r.settled {
		r.awaited = w.addUndecidedLocked()
	} else if i := slices.Index(w.replies, r); i >= 0 {
		w.replies = slices.Delete(w.replies, i, i+1)
		w.count.Add(-1)
	}
	return !r.settled
}

// forgetRead does the same of a read.
func (w *applyWaiters) forgetRead(r *readWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.reads, r); i >= 0 {
		w.reads = slices.Delete(w.reads, i, i+1)
		w.count.Add(-1)
	}
}

// answerReadsLocked answers the read barriers that wait for an entry up to index.
func (w *applyWaiters) answerReadsLocked(index uint64) {
	open := w.reads[:0]
	for _, r := range w.reads {
		if r.index > index {
			open = append(open, r)
			continue
		}
		w.count.Add(-1)
		r.answer(nil)
	}
	clear(w.reads[len(open):])
	w.reads = open
}

// end tells all who wait that nothing is applied any more.
func (w *applyWaiters) end(why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended == nil {
		w.ended = why
	}
	for _, r := range w.replies {
		r.refuse(noResult(why))
	}
	for _, r := range w.reads {
		r.answer(why)
	}
	w.replies, w.reads = nil, nil
	w.count.Store(0)
	w.applied.Store(0) // what the state machine has is nothing to go by any more
}

func noResult(why error) error { return fmt.Errorf("%w: %w", api.ErrNoResult, why) }
