package rebalance

import (
	"maps"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

const (
	// catchUpTimeout is how long a learner that has not caught up may stay where it
	// is before a voter is made elsewhere, beside the time for its snapshot.
	catchUpTimeout = 5 * time.Minute
	// standTime is how often the node of a voter that is heard of, is behind and comes no further is
	// asked whether its disk hangs. It is first asked after silenceTime: the lead may not last for longer.
	standTime = time.Minute
	// ownHangTimeout is how long a leader's own disk may hang at most, however long a restart may take: its
	// group stands still once too much waits for that.
	ownHangTimeout = time.Minute
	// arrivalTimeout is how long a voter may be behind and come no further although its disk
	// does not hang. Over a connection that carries 256 KiB in ten seconds, the largest change is
	// there within 65 minutes, also behind 64 MiB for other groups.
	arrivalTimeout = 2 * time.Hour
	// minSnapshotRate is what a snapshot is taken to travel with, in bytes a second:
	// only its end shows that it was under way, so this errs on the side of waiting.
	minSnapshotRate = 1 << 20
)

// memberHealth is what a leader remembers of a member between two looks at the membership; zero:
// all is well.
type memberHealth struct {
	silentSince time.Time // since when raft does not hear of it
	goneSince   time.Time // since when gossip does not see its node either, or it has stopped
	idleSince   time.Time // of a learner: since when nobody needs it
	askedAt     time.Time // when its node was asked for it
	unseen      bool      // of a learner, whoever hears of it: gossip does not see its node
	unwell      bool      // see isUnwell; as of the last look, since the group may have rested from then on
	absent      bool      // its node has it no more
	stopped     bool      // its node says that it has stopped, or it hangs
	reported    bool      // as lost

	// Where it has got to, if it has not caught up: since when it comes no further, and how long it may.
	match    uint64
	since    time.Time
	timeout  time.Duration
	learner  bool // it was one then
	hangs    bool // its node says that it does nothing more; of one that has not caught up
	unserved bool // the log that it needs is gone here, and the snapshot does not list it
}

// isStuck reports whether a member that has not caught up has come no further for long. A learner may be
// heard of for hours, and never get the snapshot that it needs. The vote of such a voter is worth nothing.
// That its replica had stopped, which hangs says, does not count for a learner: it may be fetching its
// snapshot since it started again.
func (m *memberHealth) isStuck(now time.Time) bool {
	return !m.since.IsZero() && now.Sub(m.since) >= m.timeout
}

// note remembers how a member is.
func (b *Rebalancer) note(r id.Replica, m memberHealth) {
	if m == (memberHealth{}) {
		delete(b.members, r)
		return
	}
	lazymap.Put(&b.members, r, m)
}

// RestartWaits has the waits for others begin anew, as a new leader's do.
func (b *Rebalancer) RestartWaits(now time.Time) {
	restart := func(all ...*time.Time) {
		for _, since := range all {
			if !since.IsZero() {
				*since = now
			}
		}
	}
	restart(&b.noSpareSince, &b.unseenSince, &b.betterSince)
	b.crashLoops.setResting(false)
	for r, m := range b.members {
		restart(&m.silentSince, &m.goneSince, &m.idleSince, &m.since)
		b.members[r] = m
	}
}

// trackProgress notes since when a member comes no further: one that lacks something committed, or a
// learner that does not follow (raft forgets now and then, for a moment, that one does). A voter
// that gets a snapshot may take hours; the leader itself waits for its disk alone.
func (b *Rebalancer) trackProgress(g *pass, r id.Replica, pr *Progress, follows bool, commit uint64) {
	m := b.members[r]
	switch {
	case pr.Match >= commit && (follows || !pr.IsLearner):
		m.forgetProgress()
	case m.since.IsZero() || m.match != pr.Match || m.learner != pr.IsLearner:
		m.match, m.since, m.timeout, m.learner, m.hangs, m.unserved = pr.Match, g.Now, arrivalTimeout, pr.IsLearner, false, false
		if pr.IsLearner {
			m.timeout = g.catchUpTime()
		} else if r == g.Self {
			m.timeout = min(g.Config.ReplaceAfter, ownHangTimeout)
		}
	}
	if !pr.IsLearner && !m.since.IsZero() && pr.State == tracker.StateSnapshot {
		m.timeout = math.MaxInt64
	}
	b.note(r, m)
}

func (m *memberHealth) forgetProgress() {
	m.match, m.since, m.timeout, m.learner, m.hangs, m.unserved = 0, time.Time{}, 0, false, false, false
}

// NoteUnserved notes whether there is nothing to send to a member, until a newer snapshot is made.
func (b *Rebalancer) NoteUnserved(r id.Replica, so bool) {
	m := b.members[r]
	m.unserved = so && !m.since.IsZero()
	b.note(r, m)
}

// catchUpTime is how long a learner may come no further.
func (g *pass) catchUpTime() time.Duration {
	rate := float64(minSnapshotRate)
	if l := g.Config.SnapshotBandwidth; l > 0 {
		rate = min(rate, float64(l)/sched.TransferWorkers)
	}
	return catchUpTimeout + time.Duration(float64(g.SnapshotSize)/rate*float64(time.Second))
}

// detectLost finds out who is lost: a member that neither raft nor gossip has heard
// of for the whole grace period, by this leader's clock; one that has stopped
// on its node for as long, or hangs; one whose node says that it is not there; and a voter in a crash loop.
func (b *Rebalancer) detectLost(g *pass, v *planner.View) {
	maps.DeleteFunc(b.members, func(r id.Replica, _ memberHealth) bool { _, member := v.Members[r]; return !member })
	unseen := false
	for _, r := range slices.Sorted(maps.Keys(v.Members)) {
		node, m := v.Members[r], b.members[r]
		live := slices.ContainsFunc(v.Nodes, func(n planner.Node) bool { return n.ID == node })
		learner := slices.Contains(v.Conf.GetLearners(), uint64(r))
		m.unseen = learner && !live
		unseen = unseen || m.unseen
		sched.TrackSince(&m.silentSince, !v.Active[r], g.Now)
		lost := !learner && b.crashLoops.isLost(g, node)
		if v.Active[r] {
			// A slow link looks the same from here as a disk that hangs, so its node is asked.
			if !learner && r != g.Self && !m.since.IsZero() && g.Now.Sub(m.since) >= SilenceTime && g.Now.Sub(m.askedAt) >= standTime {
				m.askedAt = g.Now
				g.do(AskHosting{Replica: r, Node: node})
			}
			m.goneSince, m.absent, m.stopped = time.Time{}, false, !learner && (m.hangs || m.isStuck(g.Now))
			lost = lost || m.stopped
			m.reported = m.reported && lost
			delete(v.Stopped, r)
		} else {
			if !learner && g.Now.Sub(m.silentSince) >= SilenceTime {
				m.forgetProgress() // it may be another process when it is heard of again
			}
			if live && g.Now.Sub(m.silentSince) >= SilenceTime && g.Now.Sub(m.askedAt) >= SilenceTime {
				m.askedAt = g.Now
				g.do(AskHosting{Replica: r, Node: node})
			}
			sched.TrackSince(&m.goneSince, !live || m.stopped, g.Now)
			// A successor only ends the wait. If it counted as a removal and then could not take a replica, for
			// example with a full disk, the group would go on with one voter.
			notExpected := !live && (v.Removed[r] || g.Config.SkipsReplaceAfter(node, g.State))
			overdue := !m.goneSince.IsZero() && g.Now.Sub(m.goneSince) >= g.Config.ReplaceAfter
			lost = lost || m.absent || notExpected || overdue
		}
		long := func(since time.Time) bool { return !since.IsZero() && g.Now.Sub(since) >= SilenceTime }
		m.unwell = long(m.silentSince) || long(m.since)
		if lost {
			lazymap.Put(&v.Lost, r, true)
			lazymap.Put(&v.Stopped, r, m.stopped)
			m.reportLost(g, r, node)
		}
		b.note(r, m)
	}
	sched.TrackSince(&b.unseenSince, unseen, g.Now) // of all: where subscribers come and go, one has always just gone
}

// reportLost tells once that a replica is lost.
func (m *memberHealth) reportLost(g *pass, r id.Replica, node id.Node) {
	if m.reported {
		return
	}
	m.reported = true
	g.Log.Warn("replica is lost", "lost", uint64(r), "node", node.String(), "ghost", m.absent)
	g.do(ReportLost{Replica: r, Node: node})
}

// OnHosting hears what a node says of a replica that it should have.
func (b *Rebalancer) OnHosting(r id.Replica, h grouppb.HostingResponse_Hosting) {
	m := b.members[r]
	stopped := h == grouppb.HostingResponse_STOPPED
	m.hangs = stopped && !m.since.IsZero()
	switch {
	case m.silentSince.IsZero(): // raft has heard of it meanwhile
	case h == grouppb.HostingResponse_ABSENT:
		m.absent = true
	default:
		m.stopped = stopped
	}
	b.note(r, m)
}

// missingMembers lists the members that this leader misses. It looks at what detectLost
// and View.Decide have found out.
func (b *Rebalancer) missingMembers(g *pass, v *planner.View) map[id.Replica]api.Missing {
	var out map[id.Replica]api.Missing
	for r, m := range b.members {
		counts := !m.goneSince.IsZero()
		if v.Active[r] || !counts && !v.Silent[r] && !v.Lost[r] {
			continue // not for long enough to say anything of it
		}
		missing := api.Missing{Since: m.silentSince, Lost: v.Lost[r], Fate: v.Fate(r, v.Lost[r], counts)}
		if counts && !missing.Lost {
			missing.GiveUp = m.goneSince.Add(g.Config.ReplaceAfter)
		}
		lazymap.Put(&out, r, missing)
	}
	return out
}

// showMissing has the status show whom the leader misses.
func (b *Rebalancer) showMissing(g *pass, v *planner.View) {
	if now := b.missingMembers(g, v); !maps.Equal(now, b.shownMissing) {
		b.shownMissing = now
		g.do(PublishStatus{})
	}
}

// IsUnwell reports whether a leader has not heard of a member for a while, or that has come no further: it is
// given no task that another one can do.
func (b *Rebalancer) IsUnwell(r id.Replica) bool { return b.members[r].unwell }

// hasCaughtUp reports whether a member is current. One that is behind and comes no further is not:
// its disk may hang, and the lead or a commit would wait for it in vain.
func (b *Rebalancer) hasCaughtUp(now time.Time, pr *Progress) bool {
	since := b.members[pr.Replica].since
	return pr.Current && (since.IsZero() || now.Sub(since) < SilenceTime)
}
