package replica

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// lastSnapshotStall is how long a node that shuts down waits for a producer that neither takes changes nor writes.
// The goroutine that would take them may be the caller of Shutdown.
const lastSnapshotStall = time.Second

// LastSnapshot has the snapshot made that is due when a node shuts down, if no other node can produce it. A program that
// ends sooner than its snapshots would otherwise replay a longer log at each start.
//
// It is a query that answers whether the node should still wait. The node asks it repeatedly. The zero value is ready.
type LastSnapshot struct {
	producer   *Session // nil until the first answer
	after      uint64   // the index of the snapshot that it replaces
	failedAt   uint64   // the producer's FailedMake before it was asked
	progress   uint64   // the producer's Progress at progressAt
	progressAt time.Time
}

func (l *LastSnapshot) serve(g *Replica, reply func(pending bool, _ error)) {
	reply(g.mayCommit() && (l.producer != nil || l.begin(g)) && l.isPending(g), nil)
}

// begin reports whether a subscriber here owes a snapshot, and requests it unless the leader already has.
func (l *LastSnapshot) begin(g *Replica) bool {
	if !snapkeeper.NeedsLastSnapshot(g.state, g.host.Node, g.host.LiveNodes()) {
		return false
	}
	able := slices.DeleteFunc(slices.Clone(g.sessions.subs), func(s *Session) bool { return !s.mayMakeLastSnapshot(g.state) })
	if len(able) == 0 {
		return false
	}
	asked := slices.IndexFunc(able, func(s *Session) bool { return s.isAskedForSnapshot(g.state) })
	s := able[max(asked, 0)]
	*l = LastSnapshot{producer: s, after: g.state.Announced.Ref.Index, failedAt: s.port.FailedMake(), progressAt: g.now}
	if asked < 0 {
		g.wakeLeader()
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Session: s.prop.Session})
	}
	return true
}

// isPending reports whether the snapshot is still on its way to this node's disk, and to one other member.
func (l *LastSnapshot) isPending(g *Replica) bool {
	port := l.producer.port
	if g.snaps.Held().Index > l.after {
		if !g.sessions.isOnlyHolder(g, l.after) {
			return false
		}
	} else if port.FailedMake() != l.failedAt {
		return false
	}
	if progress := port.Progress(); progress != l.progress || port.IsWriting() {
		l.progress, l.progressAt = progress, g.now
	}
	return g.now.Sub(l.progressAt) < lastSnapshotStall
}

// mayMakeLastSnapshot is false for a subscriber that has failed at the pending snapshot. One whose result was refused as
// partial gets another try after further changes, because a result that differs from the first one is accepted.
func (s *Session) mayMakeLastSnapshot(st *grouplog.State) bool {
	session, failedAt := s.prop.Session, s.port.FailedMake()
	if session == 0 || s.finished || failedAt == subscription.NeverMakes || !snapkeeper.IsTrusted(st, session) {
		return false
	}
	return failedAt <= st.Announced.Ref.Index || s.port.Refusal() != nil && st.ChangedSinceRequest()
}

// isAskedForSnapshot reports whether the pending request names the session, which has not failed at it.
func (s *Session) isAskedForSnapshot(st *grouplog.State) bool {
	return st.Request != nil && st.Request.Session == s.prop.Session && s.port.FailedMake() < st.Request.Index
}
