package hashiraft

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
)

// The first claim after a term wins. So that the right candidate is first, each one delays its claim by a headStart for
// every rank above its own. The best one never waits, and a lost candidate ceases to count when its session expires.
// None of this is replicated state: candidates that disagree only race.

const (
	// headStart covers a round trip between continents, in which the better candidate learns of the vacancy and claims.
	headStart = 400 * time.Millisecond
	// resignationMemory is how long a resignation lowers a candidate's rank, in log time. It tells servers that
	// fail in turn from planned transfers, after which the leader should be in the preferred data center.
	resignationMemory = time.Minute
)

// resignedAt records that a session has given up its term.
type resignedAt struct {
	session copycat.SessionID
	time    time.Time
}

// vacancy describes the time after a term.
type vacancy struct {
	since time.Time // when this process learned of it
	// resigned has each session's latest resignation, oldest first, if the term has ended by one. After the loss of
	// a leader it is empty, so that only the data centers count. The slice is shared and never changed.
	resigned []resignedAt
}

// withResignation returns the resignations that count after another one.
func withResignation(earlier []resignedAt, latest resignedAt) []resignedAt {
	isOutdated := func(r resignedAt) bool {
		return r.session == latest.session || latest.time.Sub(r.time) >= resignationMemory
	}
	return append(slices.DeleteFunc(slices.Clone(earlier), isOutdated), latest)
}

// rank orders the candidates: first those that have not resigned, by their data centers, and then the others in the
// order of their resignations. So every candidate gets a term before one that has resigned gets another.
type rank struct {
	resigned   int // position in vacancy.resigned, from 1; 0: not there
	preference int
}

func (r rank) isAbove(other rank) bool {
	return cmp.Or(cmp.Compare(other.resigned, r.resigned), cmp.Compare(r.preference, other.preference)) > 0
}

// ranksAbove counts the different ranks of candidates that are above that of the session self. A session that does not
// expire early is no candidate's, and would outlast its data center.
func (v vacancy) ranksAbove(self copycat.SessionID, sessions []copycat.SessionStatus) int {
	rankOf := func(s copycat.SessionStatus) rank {
		return rank{1 + slices.IndexFunc(v.resigned, func(r resignedAt) bool { return r.session == s.ID }), s.Preference}
	}
	i := slices.IndexFunc(sessions, func(s copycat.SessionStatus) bool { return s.ID == self })
	if i < 0 {
		return 0
	}
	own, above := rankOf(sessions[i]), make(map[rank]bool)
	for _, s := range sessions {
		if r := rankOf(s); s.EarlyExpiry && r.isAbove(own) {
			above[r] = true
		}
	}
	return len(above)
}

// delay returns how much longer this process leaves the vacancy to better candidates.
func (c *campaign) delay(ctx context.Context, self copycat.SessionID) time.Duration {
	sessions, err := c.sub.Sessions(ctx)
	if err != nil {
		return 0 // the claim reports what is wrong
	}
	v := c.terms.latestVacancy()
	waited := min(time.Since(v.since), time.Since(c.began))
	return time.Duration(v.ranksAbove(self, sessions))*headStart - waited
}
