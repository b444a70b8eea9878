package raftgroup

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// A subscription that ends while its node has no replica leaves its session open:
// there is nobody who could close it. So does one whose replica is removed before
// it has. As long as the process lives, the group takes the session for one in
// use: it keeps a learner here, and may be asked for a snapshot. So the next
// replica of the node closes it. It also closes those of a greater incarnation, which
// the node had before its data directory was restored: nothing else would end them.

// orphanSessions are the live sessions of this process that no subscription here is known
// to have, and since when. One that is about to hang on this replica brings its own
// within openRetry.
type orphanSessions map[uint64]time.Time

// closeOrphanSessions has sessions closed that nobody has any more.
func (g *Group) closeOrphanSessions() {
	var found []uint64
	if here := g.state.Sessions.OfNode(g.host.cfg.Node); len(here) > len(g.bySession) && !g.state.Deleted {
		for nonce, s := range here {
			if s.Incarnation >= g.host.cfg.incarnation() && g.bySession[s.ID] == nil && g.byNonce[nonce] == nil && !g.isClosing(s.ID) {
				found = append(found, s.ID)
			}
		}
	}
	if len(found) == 0 {
		g.orphanSessions = nil
		return
	}
	slices.Sort(found)
	before := g.orphanSessions
	g.orphanSessions = make(orphanSessions, len(found))
	for _, session := range found {
		since, known := before[session]
		switch {
		case !known || g.host.hasSession(g.key.Structure, session):
			g.orphanSessions[session] = g.now
		case g.now.Sub(since) < openRetry:
			g.orphanSessions[session] = since
		default:
			g.log.Info("closing a session that nobody here has any more", "session", session)
			g.closeSession(session)
		}
	}
}

// hasSession reports whether a subscription here has a session.
func (h *Host) hasSession(s id.Structure, session uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sub := range h.subs {
		if sub.cfg.Structure == s && sub.session.Load() == session && !sub.isGone() {
			return true
		}
	}
	return false
}
