package replica

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// missingSession is a session whose process gossip does not see, or whose node has no replica.
type missingSession struct {
	since time.Time
	back  bool // a newer process of its node is seen since then. Only the first counts: it may be in a crash loop
}

// isOwnerAlive reports whether gossip sees the process that has a session.
func isOwnerAlive(s *grouplog.Session, nodes []api.Node) bool {
	return slices.ContainsFunc(nodes, func(n api.Node) bool { return n.ID == s.Node && n.Incarnation <= s.Incarnation })
}

// hasRestarted reports whether gossip sees a newer process of a session's node.
func hasRestarted(s *grouplog.Session, nodes []api.Node) bool {
	return isLive(s.Node, nodes) && !isOwnerAlive(s, nodes)
}

// isMissing reports whether nobody can close a session: its process is gone, or has no replica. A TTL ends
// the latter by itself, and passive subscriptions wait for a replica indefinitely.
func isMissing(g *Replica, s *grouplog.Session, nodes []api.Node) bool {
	if !isOwnerAlive(s, nodes) {
		return true
	}
	_, member := g.state.ReplicaOn(s.Node)
	return !member && s.TTL == 0 && !g.sessions.onlyFollowed()
}

// expireSessions ends the sessions that have been missing for longer than a restart or a join takes.
func (d *leaderDuties) expireSessions(g *Replica, nodes []api.Node) {
	if g.state.Term != g.rn.term() {
		return // the previous leader's count is not known yet
	}
	if g.timing != nil {
		timingOf(g).leases.CheckPaused()
	}
	for _, s := range g.state.Sessions.Sorted() {
		if !isMissing(g, s, nodes) {
			delete(d.missingSessions, s.ID)
			notePresent(g, s)
			continue
		}
		m, known := d.missingSessions[s.ID]
		back := hasRestarted(s, nodes)
		if !known || back && !m.back {
			lazymap.Put(&d.missingSessions, s.ID, missingSession{since: noteAbsent(g, s, back), back: back})
			continue
		}
		if at := m.expiry(g, s, nodes); at.IsZero() || g.now.Before(at) {
			continue
		}
		m.since = noteAbsent(g, s, m.back) // if it is void, start over
		d.missingSessions[s.ID] = m
		g.log.Info("expiring session of a node that is gone or has no replica", "session", s.ID, "node", s.Node.String(), "last", s.Last)
		proposeOrRetry(g, grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: s.ID, Last: s.Last})
	}
	for s := range d.missingSessions {
		if g.state.Sessions.Live[s] == nil {
			delete(d.missingSessions, s)
		}
	}
}

// expiry returns when the leader expires the session, or zero if only its TTL does.
func (m missingSession) expiry(g *Replica, s *grouplog.Session, nodes []api.Node) time.Time {
	if s.TTL > 0 && !m.back { // its owner may still rely on the TTL
		return time.Time{}
	}
	timeout := g.host.SessionTimeout
	switch _, member := g.state.ReplicaOn(s.Node); {
	case isOwnerAlive(s, nodes): // a subscription that is still there gets a new replica sooner
		timeout = hostenv.ResubscribeTime
	case m.back || !member:
		timeout = min(timeout, hostenv.ResubscribeTime)
	}
	return m.since.Add(timeout)
}

// nextSessionExpiry returns when expireSessions next has work, or zero. It is not current if that has last seen other nodes.
func (d *leaderDuties) nextSessionExpiry(g *Replica, nodes []api.Node) (next time.Time, current bool) {
	for _, s := range g.state.Sessions.Live {
		m, known := d.missingSessions[s.ID]
		if known != isMissing(g, s, nodes) || known && !m.back && hasRestarted(s, nodes) {
			return time.Time{}, false
		}
		if known {
			next = sched.Earlier(next, m.expiry(g, s, nodes))
		}
	}
	return next, true
}
