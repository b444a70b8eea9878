package rebalance

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// A voter lags if it has not written what was committed at the previous look, half a second ago. So it is compared with
// the majority, and disks that are all slow move nothing. Lagging builds up a debt, which time pays off.
const (
	lagWeight  = 4                // times the interval in which a voter lagged
	maxLagStep = 2 * time.Second  // bounds that interval
	slowLeader = 15 * time.Second // the debt at which a leader hands over: five seconds of lagging
	slowVoter  = 3 * time.Second  // the debt at which a voter gets the lead only if the leader must go
	maxLagDebt = time.Minute
)

// lagTracker finds the voters whose disks hang or are very slow, the leader included.
type lagTracker struct {
	commit uint64 // at the previous look
	at     time.Time
	paidAt map[id.Replica]time.Time
	// replays has the members that still apply the log that they started with. They write at once, so they do not lag.
	replays map[id.Replica]bool
}

// NoteReplay records whether a member replays its log, as each of its acknowledgements says.
func (b *Rebalancer) NoteReplay(r id.Replica, replays bool) {
	if replays {
		lazymap.Put(&b.lag.replays, r, true)
	} else {
		delete(b.lag.replays, r)
	}
}

// observe takes in one look at the group.
func (l *lagTracker) observe(g *pass) {
	maps.DeleteFunc(l.paidAt, func(_ id.Replica, paid time.Time) bool { return !paid.After(g.Now) })
	for _, pr := range g.Progress {
		if pr.Match < l.commit && !pr.IsLearner && (pr.Active || pr.Replica == g.Self) {
			debt := l.debt(g, pr.Replica) + lagWeight*min(g.Now.Sub(l.at), maxLagStep)
			lazymap.Put(&l.paidAt, pr.Replica, g.Now.Add(min(debt, maxLagDebt)))
		}
	}
	l.commit, l.at = g.Commit, g.Now
}

func (l *lagTracker) debt(g *pass, r id.Replica) time.Duration {
	return max(l.paidAt[r].Sub(g.Now), 0)
}

// isSlow reports whether a voter should not lead.
func (l *lagTracker) isSlow(g *pass, r id.Replica) bool {
	if r == g.Self {
		return l.debt(g, r) >= slowLeader
	}
	return l.debt(g, r) >= slowVoter || g.isDelayed(r) || l.replays[r]
}

// passOverSlow keeps the planner from choosing a slow voter to lead, if another one can.
func (l *lagTracker) passOverSlow(g *pass, v *planner.View) {
	isAlternative := func(pr Progress) bool {
		return !pr.IsLearner && pr.Replica != g.Self && v.CaughtUp[pr.Replica] && !l.isSlow(g, pr.Replica)
	}
	for _, pr := range g.Progress {
		if r := pr.Replica; r != g.Self && l.isSlow(g, r) && slices.ContainsFunc(g.Progress, isAlternative) {
			delete(v.CaughtUp, r)
		}
	}
}
