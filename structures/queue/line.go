package queue

import (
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
// So it works beside older builds, and nothing is bound to a waiter that may have died. A handle that has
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
	l.joins++
	t := ticket{c.Session, bytes, l.joins, c.Time}
	if i := l.index(c.Session); i >= 0 {
		l.tickets[i] = t
	} else {
		l.tickets = append(l.tickets, t)
	}
}

func (l *line) leave(session copycat.SessionID) {
	if i := l.index(session); i >= 0 {
		l.tickets = slices.Delete(l.tickets, i, i+1)
	}
}

// ahead adds up the shares of the handles whose turn comes before a session's nth call from now, and returns the first.
func (l *line) ahead(session copycat.SessionID, n int) (owed share, first ticket) {
	for _, t := range l.tickets {
		if t.session == session && n == 1 {
			break
		}
		if t.session != session && t.proof != 0 {
			if owed = owed.plus(share{1, t.bytes}); owed.items == 1 {
				first = t
			}
		}
	}
	return owed, first
}

// served records that a session has had its turn, and what it has left. A new ticket stays valid if it is passed
// over, because the command was probably sent before its handle could see the ticket. A handle that always has a
// command in flight would otherwise void every ticket.
func (l *line) served(c copycat.Commit, left share) {
	owed, first := l.ahead(c.Session, 1)
	if passedOver := owed.items > 0 && !left.covers(owed); passedOver && c.Time.Sub(first.proved) >= turnPatience {
		l.tickets[l.index(first.session)].proof = 0
	}
	l.leave(c.Session)
}
