package relay

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Queue holds the appends that this replica forwards to learners in its data center.
type Queue struct {
	relays []Order
	wards  []ward
}

// IsIdle reports whether no append waits.
func (q *Queue) IsIdle() bool { return len(q.relays) == 0 }

// Add takes an append that is to be passed on. What does not fit is lost,
// which raft makes good. windows is how many appends Raft may have in flight to all learners.
func (q *Queue) Add(x Order, windows int, now time.Time) {
	// Also if there is no room for this one: else there would be none until the hold is over.
	for i := len(q.relays) - 1; i >= 0 && x.hold == 0; i-- {
		if earlier := &q.relays[i]; earlier.append.GetTo() == x.append.GetTo() {
			if earlier.hold == 0 { // and so are all before it
				break
			}
			earlier.hold = 0
		}
	}
	if len(q.relays) < max(MaxQueued, windows) {
		q.noteWard(id.Replica(x.append.GetTo()), now)
		x.since, x.movedAt = now, now
		q.relays = append(q.relays, x)
	}
}

// View is what a queue needs to know of its replica.
type View struct {
	Running      bool
	Term, Leader uint64
	Store        interface{ LastIndex() (uint64, error) }
	CatchUps     int // how many appends of old entries may be read in this step
}

// Flush passes on the appends whose entries are here, to each learner in
// order. It is called at the end of each step. The leader may order a whole window for a learner that catches up.
// Those appends wait here for queue capacity, and only a few are read in one step. again asks for another step.
// passOn reports false if the entries must be fetched first.
func (q *Queue) Flush(v View, now time.Time, hasRoom func(learner id.Replica) bool, passOn func(Order) bool) (again bool) {
	left, waits, moved, budget := q.relays[:0], make(map[uint64]bool), make(map[uint64]bool), v.CatchUps
	for _, x := range q.relays {
		to := x.append.GetTo()
		ready, lost := false, false
		if !waits[to] { // those behind one that waits must not overtake it
			ready, lost = v.relayable(x, now)
		}
		if ready && x.IsCatchUp() {
			ready = budget > 0 && hasRoom(x.To())
		}
		if moved[to] {
			x.movedAt = now
		}
		switch {
		case ready && passOn(x):
			if moved[to] = true; x.IsCatchUp() {
				budget--
			}
		case !lost && now.Sub(x.movedAt) < relayTimeout:
			waits[to] = true
			left = append(left, x)
		}
	}
	clear(q.relays[len(left):])
	if q.relays = left; len(left) == 0 {
		q.relays = nil
	}
	return len(left) > 0 && budget == 0
}

// relayable reports whether the log reaches the end of an append, or the append must be dropped.
func (v View) relayable(x Order, now time.Time) (ready, lost bool) {
	if !v.Running || x.append.GetTerm() != v.Term || x.append.GetFrom() != v.Leader {
		return false, true
	}
	if now.Sub(x.since) < time.Duration(x.hold)*time.Millisecond {
		return false, false
	}
	if x.count == 0 {
		return true, false
	}
	have, err := v.Store.LastIndex()
	return err == nil && have >= x.append.GetIndex()+x.count, err != nil
}

// ward is a learner that this replica relays appends to.
type ward struct {
	replica   id.Replica
	relayedAt time.Time
}

// noteWard notes that an append is to be relayed to a learner.
func (q *Queue) noteWard(to id.Replica, now time.Time) {
	for i := range q.wards {
		if q.wards[i].replica == to {
			q.wards[i].relayedAt = now
			return
		}
	}
	if len(q.wards) < MaxQueued {
		q.wards = append(q.wards, ward{to, now})
	}
}

// TellWards calls tell for the learners that were relayed to lately, and forgets the others.
func (q *Queue) TellWards(now time.Time, tell func(learner id.Replica)) {
	q.wards = slices.DeleteFunc(q.wards, func(w ward) bool { return now.Sub(w.relayedAt) > relayedLately })
	for _, w := range q.wards {
		tell(w.replica)
	}
}
