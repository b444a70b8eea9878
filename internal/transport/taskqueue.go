package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// maxTasks is how many tasks a node runs at a time for the peers that may vote, and how many for the others. So
// a fleet of lost NonVoting nodes does not delay the detour to a voter or a leader.
const maxTasks = 16

// taskQueue decides when the tasks of a node start (tasks.go). Each peer has at most two in it.
//
// If no node has answered in time since a task's peer fell silent, this node is isolated, or it or all others are
// overloaded. A task for a second peer would find no more than the first, so it waits. After a cut, that wait ends
// with the first task's handshake with a relay.
type taskQueue struct {
	mu         sync.Mutex // no other lock is taken under it
	waiting    []*turn    // in the order in which they start
	running    []*turn
	answeredAt time.Time // when any peer last answered in time
	lull       lull      // the last one
}

// lull is a time in which a task ran, and no node answered in time for as long as a handshake may take.
type lull struct{ began, ended time.Time }

// turn is the place of one task in the queue.
type turn struct {
	peer      id.Node
	nonVoting bool
	patience  time.Duration // for how long the peer was silent before the task
	granted   chan struct{} // closed when the task may start
	began     time.Time
}

// join adds a task, and reports whether it has to wait for granted. The caller must call leave.
func (q *taskQueue) join(peer id.Node, nonVoting bool, patience time.Duration) (_ *turn, mustWait bool) {
	added := &turn{peer: peer, nonVoting: nonVoting, patience: patience, granted: make(chan struct{})}
	q.mu.Lock()
	defer q.mu.Unlock()
	place := slices.IndexFunc(q.waiting, func(w *turn) bool { return w.nonVoting })
	if nonVoting || place < 0 {
		place = len(q.waiting)
	}
	q.waiting = slices.Insert(q.waiting, place, added)
	q.grantLocked()
	return added, slices.Contains(q.waiting, added)
}

// leave removes a task that has ended, or no longer waits.
func (q *taskQueue) leave(gone *turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.recordLullLocked()
	isGone := func(other *turn) bool { return other == gone }
	q.waiting, q.running = slices.DeleteFunc(q.waiting, isGone), slices.DeleteFunc(q.running, isGone)
	q.grantLocked()
}

// onAnswerInTime records that some peer has answered in time.
func (q *taskQueue) onAnswerInTime() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.recordLullLocked()
	q.answeredAt = time.Now()
	q.grantLocked()
}

// lastLull returns the zero value if there was none. One that goes on counts as having ended now.
func (q *taskQueue) lastLull() lull {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.recordLullLocked()
	return q.lull
}

// recordLullLocked brings q.lull up to date. It precedes each event that may end a lull.
func (q *taskQueue) recordLullLocked() {
	now := time.Now()
	for _, r := range q.running {
		if q.answeredAt.Before(r.began) && now.Sub(r.began) >= 2*r.patience {
			q.lull = lull{began: r.began, ended: now}
		}
	}
}

// grantLocked starts the waiting tasks that may start.
func (q *taskQueue) grantLocked() {
	q.waiting = slices.DeleteFunc(q.waiting, func(w *turn) bool {
		if !q.mayStartLocked(w) {
			return false
		}
		w.began, q.running = time.Now(), append(q.running, w)
		close(w.granted)
		return true
	})
}

func (q *taskQueue) mayStartLocked(w *turn) bool {
	alike := 0
	for _, r := range q.running {
		if isUnanswered := q.answeredAt.Before(r.began.Add(-r.patience)); isUnanswered && r.peer != w.peer {
			return false
		}
		if r.nonVoting == w.nonVoting {
			alike++
		}
	}
	return alike < maxTasks
}
