package replica

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// missingSession is a session whose process gossip does not see.
type missingSession struct {
	since time.Time
	back  bool // a newer process of its node is seen since then. Only the first counts: it may be in a crash loop
}

// isMissing reports whether gossip does not see the process that has a session, or
// sees a newer one of its node.
func isMissing(s *grouplog.Session, nodes []api.Node) bool {
	return !slices.ContainsFunc(nodes, func(n api.Node) bool { return n.ID == s.Node && n.Incarnation <= s.Incarnation })
}

// expireSessions ends the sessions of processes that have been missing for longer than
// a restart takes.
func (d *leaderDuties) expireSessions(g *Replica, nodes []api.Node) {
	if g.state.Term != g.rn.term() {
		return // the previous leader's count is not known yet
	}
	if g.timing != nil {
		timingOf(g).leases.CheckPaused()
	}
	for _, s := range g.state.Sessions.Sorted() {
		if !isMissing(s, nodes) {
			delete(d.missingSessions, s.ID)
			notePresent(g, s)
			continue
		}
		m, known := d.missingSessions[s.ID]
		back := isLive(s.Node, nodes)
		if !known || back && !m.back {
			lazymap.Put(&d.missingSessions, s.ID, missingSession{since: noteAbsent(g, s, back), back: back})
			continue
		}
		if at := m.expiry(s, g.state, g.host.SessionTimeout); at.IsZero() || g.now.Before(at) {
			continue
		}
		m.since = noteAbsent(g, s, m.back) // if it is void, start over
		d.missingSessions[s.ID] = m
		g.log.Info("expiring session of a node that is gone", "session", s.ID, "node", s.Node.String(), "last", s.Last)
		proposeOrRetry(g, grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: s.ID, Last: s.Last})
	}
	for s := range d.missingSessions {
		if g.state.Sessions.Live[s] == nil {
			delete(d.missingSessions, s)
		}
	}
}

// expiry returns when the leader expires the session, or zero if only its TTL does.
func (m missingSession) expiry(s *grouplog.Session, st *grouplog.State, timeout time.Duration) time.Time {
	if s.TTL > 0 && !m.back { // its owner may still rely on the TTL
		return time.Time{}
	}
	if _, member := st.ReplicaOn(s.Node); m.back || !member {
		timeout = min(timeout, hostenv.ResubscribeTime)
	}
	return m.since.Add(timeout)
}

// nextSessionExpiry returns when expireSessions next has work, or zero. It is not current if that has last seen other nodes.
func (d *leaderDuties) nextSessionExpiry(st *grouplog.State, nodes []api.Node, timeout time.Duration) (next time.Time, current bool) {
	for _, s := range st.Sessions.Live {
		m, known := d.missingSessions[s.ID]
		if known != isMissing(s, nodes) || known && !m.back && isLive(s.Node, nodes) {
			return time.Time{}, false
		}
		if known {
			next = sched.Earlier(next, m.expiry(s, st, timeout))
		}
	}
	return next, true
}
