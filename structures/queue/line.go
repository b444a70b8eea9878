package queue

import (
	"iter"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
)

// share is an amount of what handles wait for: ready items for consumers, and free capacity for producers.
type share struct{ items, bytes int64 }

func (s share) plus(o share) share  { return share{s.items + o.items, s.bytes + o.bytes} }
func (s share) covers(o share) bool { return s.items >= o.items && s.bytes >= o.bytes }

// line lists the handles that wait for an item, or for capacity, in the order of their turns. A handle leaves a
// share for each handle ahead of it, so the one nearest to the leader does not get everything.
//
// The line is only advice: no command's outcome depends on it, and neither snapshots nor digests contain it.
// So it needs no feature level, and nothing is bound to a waiter that may have died. A handle that has
// loaded a snapshot knows no line and goes out of turn, which makes the others announce themselves again.
type line struct {
	tickets []ticket
	joins   uint64
}

type ticket struct {
	session copycat.SessionID
	bytes   int64 // of the value that a producer wants to put
	// proof numbers the handle's latest sign of life. It is zero once another handle has gone out of turn:
	// the ticket then keeps its position, but holds nobody back.
	proof  uint64
	proved time.Time // the log time of that sign

	wasVoided  bool // its proof has been zero
	passedOver bool // another handle has used its share
	// lostTurn is set when its put is then refused. Busy handles that each leave a share together leave none, because
	// they do not see each other's commands in flight. So they now leave everything, until this one is served.
	lostTurn bool
}

func (l *line) index(session copycat.SessionID) int {
	return slices.IndexFunc(l.tickets, func(t ticket) bool { return t.session == session })
}

func (l *line) waits(session copycat.SessionID) bool {
	i := l.index(session)
	return i >= 0 && l.tickets[i].proof != 0
}

// hasOthers reports whether another session waits.
func (l *line) hasOthers(session copycat.SessionID) bool {
	return slices.ContainsFunc(l.tickets, func(t ticket) bool { return t.session != session && t.proof != 0 })
}

func (l *line) join(c copycat.Commit, bytes int64) {
	i := l.index(c.Session)
	if i < 0 {
		i, l.tickets = len(l.tickets), append(l.tickets, ticket{session: c.Session})
	}
	l.joins++
	t := &l.tickets[i]
	t.bytes, t.proof, t.proved = bytes, l.joins, c.Time
}

func (l *line) leave(session copycat.SessionID) {
	if i := l.index(session); i >= 0 {
		l.tickets = slices.Delete(l.tickets, i, i+1)
	}
}

// refused records that a session's put found no capacity.
func (l *line) refused(c copycat.Commit, bytes int64) {
	l.join(c, bytes)
	t := &l.tickets[l.index(c.Session)]
	t.lostTurn = t.passedOver
}

// before yields the tickets whose turn comes before a session's nth call from now. It leaves out a value that the others
// have waited for in vain, as long as it does not fit: the bytes that it lacks may not become free for hours.
func (l *line) before(session copycat.SessionID, n int, available share) iter.Seq[*ticket] {
	return func(yield func(*ticket) bool) {
		for i := range l.tickets {
			t := &l.tickets[i]
			if t.session == session && n == 1 {
				return
			}
			isStuck := t.wasVoided && t.bytes > available.bytes
			if t.session != session && t.proof != 0 && !isStuck && !yield(t) {
				return
			}
		}
	}
}

// ahead adds up the shares of those tickets, and returns the first.
func (l *line) ahead(session copycat.SessionID, n int, available share) (owed share, first ticket) {
	for t := range l.before(session, n, available) {
		if owed.items == 0 {
			first = *t
		}
		if owed = owed.plus(share{1, t.bytes}); t.lostTurn {
			owed.items = max(owed.items, available.items)
		}
	}
	return owed, first
}

// served records that a session has had its turn, and has used some of what was available. A new ticket stays valid if
// it is passed over, because the command was probably sent before its handle could see the ticket. A handle that always
// has a command in flight would otherwise void every ticket.
func (l *line) served(c copycat.Commit, used, left share) {
	available := left.plus(used)
	if owed, _ := l.ahead(c.Session, 1, available); !left.covers(owed) {
		for t := range l.before(c.Session, 1, available) {
			if t.passedOver = true; c.Time.Sub(t.proved) >= turnPatience {
				t.proof, t.wasVoided = 0, true
			}
		}
	}
	l.leave(c.Session)
}
