package queue

import (
	"slices"

	"github.com/copycat-replication/copycat"
)

// line lists the handles that wait for an item, in the order of their turns. A handle leaves as many ready
// items as there are handles ahead of it, so the one nearest to the leader does not get them all.
//
// The line is only advice: no command's outcome depends on it, and neither snapshots nor digests contain it.
// So it works beside older builds, and no item is bound to a waiter that may have died. A handle that has
// loaded a snapshot knows no line and takes out of turn, which makes the others announce themselves again.
type line struct {
	tickets []ticket
	joins   uint64
}

type ticket struct {
	session copycat.SessionID
	// proof numbers the handle's latest sign of life. It is zero once another handle has taken out of turn:
	// the ticket then keeps its position, but holds nobody back.
	proof uint64
}

func (l *line) index(session copycat.SessionID) int {
	return slices.IndexFunc(l.tickets, func(t ticket) bool { return t.session == session })
}

func (l *line) waits(session copycat.SessionID) bool {
	i := l.index(session)
	return i >= 0 && l.tickets[i].proof != 0
}

func (l *line) join(session copycat.SessionID) {
	l.joins++
	if i := l.index(session); i >= 0 {
		l.tickets[i].proof = l.joins
	} else {
		l.tickets = append(l.tickets, ticket{session, l.joins})
	}
}

func (l *line) leave(session copycat.SessionID) {
	if i := l.index(session); i >= 0 {
		l.tickets = slices.Delete(l.tickets, i, i+1)
	}
}

// ahead counts the handles whose turn comes before a session's nth take from now, and returns the first.
func (l *line) ahead(session copycat.SessionID, n int) (count int, first ticket) {
	for _, t := range l.tickets {
		if t.session == session && n == 1 {
			break
		}
		if t.session != session && t.proof != 0 {
			if count++; count == 1 {
				first = t
			}
		}
	}
	return count, first
}

// served records that a session has taken an item, and how many it has left.
func (l *line) served(session copycat.SessionID, ready int) {
	if count, first := l.ahead(session, 1); count > ready {
		l.tickets[l.index(first.session)].proof = 0
	}
	l.leave(session)
}
