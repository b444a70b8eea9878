package digestvote

import (
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// RoundInterval is how long a change waits for a round of digests.
	RoundInterval = time.Minute
	// A session waits turnLength longer for each older one, so that the first announcement reaches it before it would
	// make another. All turns together take at most allTurns.
	turnLength = 2 * time.Second
	allTurns   = 40 * time.Second
)

// Schedule says when a subscription announces a round of digests. The zero value has none planned.
type Schedule struct {
	due   time.Time
	round uint64 // index of the log's last round when due was set
}

// Copy is what a Schedule needs to know of a subscription.
type Copy struct {
	Session   uint64
	Uncovered bool      // the log has changes that no round covers
	NotBefore time.Time // its earlier digests have used up its time until then
}

// Plan follows a change of the facts. lastRound is the index of the log's last round. Each round restarts the wait.
func (s *Schedule) Plan(c Copy, lastRound uint64, st *grouplog.State, now time.Time) {
	switch {
	case !c.Uncovered:
		*s = Schedule{}
		return
	case s.due.IsZero() || s.round != lastRound:
		*s = Schedule{due: now.Add(RoundInterval + turnOf(c.Session, st)), round: lastRound}
	}
	if c.NotBefore.After(s.due) {
		s.due = c.NotBefore.Add(turnOf(c.Session, st))
	}
}

// Due returns when to announce a round, or the zero time.
func (s *Schedule) Due() time.Time { return s.due }

// IsDue reports whether to announce a round now.
func (s *Schedule) IsDue(now time.Time) bool { return !s.due.IsZero() && !now.Before(s.due) }

// turnOf returns how long a session lets the older ones go first. They need not have a digest.
func turnOf(session uint64, st *grouplog.State) time.Duration {
	sessions := st.Sessions.Sorted()
	for older, s := range sessions {
		if s.ID == session {
			return time.Duration(older) * min(turnLength, allTurns/time.Duration(len(sessions)))
		}
	}
	return 0
}
