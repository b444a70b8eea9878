package raftgroup

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// resubscribeTime is how long a program has to subscribe again after its node's start. Until then
// its old sessions tell that it has still to.
const resubscribeTime = time.Minute

// missingSession is a session whose process gossip does not see.
type missingSession struct {
	since time.Time
	back  bool // a newer process of its node is seen since then. Only the first counts: it may be in a crash loop
}

// isMissing reports whether gossip does not see the process that has a session, or
// sees a newer one of its node.
func isMissing(s *grouplog.Session, nodes []Node) bool {
	return !slices.ContainsFunc(nodes, func(n Node) bool { return n.ID == s.Node && n.Incarnation <= s.Incarnation })
}

// expireSessions ends the sessions of processes that have been missing for longer than
// a restart takes.
func (d *leaderDuties) expireSessions(g *Group, nodes []Node) {
	for _, s := range g.state.Sessions.Sorted() {
		if !isMissing(s, nodes) {
			delete(d.missingSessions, s.ID)
			continue
		}
		m, known := d.missingSessions[s.ID]
		back := slices.ContainsFunc(nodes, func(n Node) bool { return n.ID == s.Node })
		if !known || back && !m.back {
			put(&d.missingSessions, s.ID, missingSession{since: g.now, back: back})
			continue
		}
		timeout := g.host.cfg.SessionTimeout
		if _, member := g.state.ReplicaOn(s.Node); m.back || !member {
			timeout = min(timeout, resubscribeTime)
		}
		if g.now.Sub(m.since) < timeout {
			continue
		}
		m.since = g.now // if it is void, start over
		d.missingSessions[s.ID] = m
		g.log.Info("expiring session of a node that is gone", "session", s.ID, "node", s.Node.String(), "last", s.Last)
		if err := g.proposeRecord(grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: s.ID, Last: s.Last}); err != nil {
			g.log.Debug("session not expired, will try again", "error", err)
		}
	}
	for s := range d.missingSessions {
		if g.state.Sessions.Live[s] == nil {
			delete(d.missingSessions, s)
		}
	}
}
