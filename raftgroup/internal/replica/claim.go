package replica

import (
	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// A TypedMachine's session tells the other subscribers the structure's kind: see subscription.Port.OwesKind.
// A mark in the log does that. The session invites itself to a snapshot only where the mark is not enough: a follower of
// feature level 6 ignores the mark, and another follower may have begun a snapshot before the mark.
//
// The first invitation produces a snapshot. The second one lapses, because the subscriber finds that snapshot.
// But a follower may have been asked before it held that one, and have replaced it. The second invitation
// therefore waits until any requested snapshot is held here, and then replaces the follower's snapshot in turn.

// maxClaims bounds the snapshots that a session produces for that purpose, in case it cannot read them back.
const maxClaims = 4

// mayMark reports whether a mark in the log can decide the kind. A snapshot that replaces changes has decided it.
func (g *Replica) mayMark() bool { return g.state.Announced.Ref.Commits == 0 }

// isMarkEnough reports whether a mark in the log protects a TypedMachine's state without a snapshot.
func (g *Replica) isMarkEnough() bool { return g.mayMark() && g.host.Upgraded(grouplog.Level7) }

// markChanges marks a batch that the session is about to propose.
func (s *Session) markChanges(g *Replica, batch []byte) {
	if g.mayMark() && s.port.MarksChanges() {
		grouplog.MarkTyped(batch)
	}
}

// mustClaim reports whether the session has a mark to commit, or an invitation to open or to advance. A refusal
// ends the attempts, because the subscriber would report its failure at each one.
func (s *Session) mustClaim() bool {
	if !s.port.OwesKind() || s.finished || s.prop.Session == 0 || s.claims >= maxClaims {
		return false
	}
	g, inv := s.replica, s.invitation
	mayWrite := g.health.MayWrite() && !g.state.Deleted
	if g.isMarkEnough() {
		return mayWrite && !s.port.HasRecordedKind()
	}
	isRefused := inv != nil && inv.Status(g.now).Stage == subscription.InvitationRefused
	isDoubted := g.state.Digests.IsOutvoted(s.prop.Session) || g.state.NeedsWitness(s.prop.Session)
	expectsSnapshot := g.state.Request != nil || g.snaps.Held().Index < g.state.Announced.Ref.Index
	waits := inv != nil && inv.stored && expectsSnapshot
	return mayWrite && !isRefused && !isDoubted && !waits
}

// claimKind runs at each tick.
func (s *Session) claimKind(g *Replica) {
	if g.lead == raft.None || !s.mustClaim() {
		return
	}
	if g.isMarkEnough() {
		s.proposeMark(g)
		return
	}
	last := s.invitation
	_, _ = s.invite(g, g.state.Index, s.port.InviteClaim) // the next tick goes on, and mustClaim sees a refusal
	if last != nil && last.stored && last != s.invitation {
		s.claims++
	}
}

// proposeMark proposes a mark without a change from time to time.
func (s *Session) proposeMark(g *Replica) {
	if !s.marking.Take(g.now, openRetry) {
		return
	}
	if err := g.proposeData(grouplog.TypedRecord()); err != nil {
		g.log.Debug("the structure's kind was not proposed, will try again", "error", err)
	}
}
