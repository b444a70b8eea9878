package replica

import (
	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// A session invites itself while its subscriber owes the structure its kind: see subscription.Port.OwesKind.
//
// The first invitation produces a snapshot. The second one lapses, because the subscriber finds that snapshot.
// But a follower may have been asked before it held that one, and have replaced it. The second invitation
// therefore waits until any requested snapshot is held here, and then replaces the follower's snapshot in turn.

// maxClaims bounds the snapshots that a session produces for that purpose, in case it cannot read them back.
const maxClaims = 4

// mustClaim reports whether the session has an invitation to open or to advance. A refusal ends the attempts, because
// the subscriber would report its failure at each one.
func (s *Session) mustClaim() bool {
	if !s.port.OwesKind() || s.finished || s.prop.Session == 0 || s.claims >= maxClaims {
		return false
	}
	g, inv := s.replica, s.invitation
	isRefused := inv != nil && inv.Status(g.now).Stage == subscription.InvitationRefused
	isDoubted := g.state.Digests.IsOutvoted(s.prop.Session) || g.state.NeedsWitness(s.prop.Session)
	expectsSnapshot := g.state.Request != nil || g.snaps.Held().Index < g.state.Announced.Ref.Index
	waits := inv != nil && inv.stored && expectsSnapshot
	return g.health.MayWrite() && !g.state.Deleted && !isRefused && !isDoubted && !waits
}

// claimKind runs at each tick.
func (s *Session) claimKind(g *Replica) {
	if g.lead == raft.None || !s.mustClaim() {
		return
	}
	last := s.invitation
	_, _ = s.invite(g, g.state.Index, s.port.InviteClaim) // the next tick goes on, and mustClaim sees a refusal
	if last != nil && last.stored && last != s.invitation {
		s.claims++
	}
}
