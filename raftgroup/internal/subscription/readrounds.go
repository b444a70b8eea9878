package subscription

import (
	"context"
	"slices"
	"time"
)

// A reader joins only a round that has not begun, because an earlier one may miss a write that returned before the
// reader's call. Within a data center, each round begins when the previous one has ended. Across a WAN that would
// add up to a round trip, so there a few rounds overlap, evenly spaced.

const (
	// roundsPerTrip is how many rounds begin during one round. A reader waits for at most that part of one.
	roundsPerTrip = 5
	// minOverlappedRound is the duration from which rounds overlap.
	minOverlappedRound = 5 * time.Millisecond

	// These bound the overlapping rounds of a subscription, of a group's members together, and of a node.
	maxRounds      = 8
	maxGroupRounds = 128
	maxHostRounds  = 128
)

// readRound is one confirmation.
type readRound struct {
	point ReadPoint
	err   error
	done  chan struct{} // closed: point or err are there

	// Guarded by Reads.mu.
	waiting  int                // its readers
	left     chan struct{}      // if not nil, the last reader to leave closes it
	giveUp   context.CancelFunc // ends the request that was sent last; nil: none was
	repeated bool               // a request has failed
}

// join takes part in the next round; nil: there is none any more.
func (q *Reads) join() *readRound {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended || !q.running && !q.env.Spawn(q.serve) {
		return nil
	}
	q.running = true
	if q.next == nil {
		q.next = &readRound{done: make(chan struct{})}
	}
	q.next.waiting++
	return q.next
}

func (q *Reads) leave(r *readRound) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if r.waiting--; r.waiting == 0 && r.left != nil {
		close(r.left)
	}
}

// serve begins rounds as long as somebody waits for one.
func (q *Reads) serve() {
	for r := q.beginNext(); r != nil; r = q.beginNext() {
		if r.err = q.awaitAbandoned(); r.err != nil {
			q.finish(r, 0)
		} else if spacing := q.spacing(); spacing == 0 || !q.runBeside(r, spacing) {
			q.run(r)
		}
	}
}

// beginNext closes the next round to further readers. It returns nil if there are none.
//
// It first lets the readers of the last round leave, which takes no user code. Many read again at once.
// If the next round began before them, they would wait longer, and rounds would be half as large.
func (q *Reads) beginNext() *readRound {
	q.mu.Lock()
	leaving := q.leaving
	q.leaving = nil
	q.mu.Unlock()
	if leaving != nil {
		_ = q.env.Tasks.Await(q.progress.ctx, leaving) // the next round reports that the subscription has ended
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.next
	q.next = nil
	if q.running = r != nil; q.running {
		q.inFlight = append(q.inFlight, r)
	}
	return r
}

// spacing returns how long after the newest round the next one may begin. 0: not before its end.
func (q *Reads) spacing() time.Duration {
	q.mu.Lock()
	took, inFlight := q.took, len(q.inFlight)
	q.mu.Unlock()
	if took < minOverlappedRound || inFlight >= maxRounds || q.env.Distant == nil {
		return 0
	}
	g := q.source()
	if g == nil {
		return 0
	}
	st := g.Status()
	for _, voter := range st.Voters {
		rounds := min(roundsPerTrip, maxGroupRounds/(len(st.Voters)+len(st.Learners)))
		if rounds > 1 && q.env.Distant(voter) {
			return took / time.Duration(rounds)
		}
	}
	return 0
}

// runBeside runs a round in a task of its own, and waits for at most spacing. False: the round was not run.
func (q *Reads) runBeside(r *readRound, spacing time.Duration) bool {
	env := q.env
	task := func() {
		defer env.OverlappedReads.Add(-1)
		q.run(r)
	}
	if env.OverlappedReads.Add(1) > maxHostRounds || !env.Spawn(task) {
		env.OverlappedReads.Add(-1)
		return false
	}
	ctx, cancel := env.Tasks.Within(q.progress.ctx, spacing)
	defer cancel()
	_ = env.Tasks.Await(ctx, r.done) // either way the next round is due
	return true
}

func (q *Reads) run(r *readRound) {
	began := q.env.Clock.Now()
	r.point, r.err = q.confirm(r)
	q.finish(r, q.env.Clock.Now().Sub(began))
}

// finish wakes a round's readers.
func (q *Reads) finish(r *readRound, took time.Duration) {
	q.mu.Lock()
	q.inFlight = slices.DeleteFunc(q.inFlight, func(other *readRound) bool { return other == r })
	if !r.repeated { // a leader that is busy or gone must not get more requests
		q.took = took
	}
	if r.waiting > 1 {
		r.left = make(chan struct{})
		q.leaving = r.left
	}
	q.mu.Unlock()
	close(r.done)
}

// asking notes how a round's next request is given up.
func (q *Reads) asking(r *readRound, giveUp context.CancelFunc) {
	q.mu.Lock()
	defer q.mu.Unlock()
	r.giveUp = giveUp
}

// askAgain gives up the requests in flight, or the pauses after them, since there is another leader. The old one may be silent.
func (q *Reads) askAgain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.inFlight {
		if r.giveUp != nil {
			r.giveUp()
		}
	}
}
