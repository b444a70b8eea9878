package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// A step's time may precede the messages that it handles, if the process was paused in between. So counts
// that must not start early read the clock again.

// expireLeases has the leader expire the sessions that were not renewed. It returns when to look again.
func (t *timing) expireLeases(g *Replica) time.Time {
	if !g.leadsNow() || g.state.Term != t.term {
		return time.Time{}
	}
	for _, s := range t.early.lostSessions(g) {
		t.leases.Revoke(g.now, s)
	}
	expired, next := t.leases.Expired(g.now, g.state.Sessions.Live, func(s *grouplog.Session) time.Time { return silentSince(g, s) })
	for _, session := range expired {
		g.log.Debug("expiring session after its TTL, or the loss of its node", "session", session)
		proposeOrRetry(g, grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: session})
	}
	err := t.leases.Checkpoint(g.now, func(m *grouppb.LeaseCheckpoint) error {
		return g.proposeRecord(grouplog.KindTick, &grouppb.Tick{Checkpoint: m})
	})
	if err != nil {
		return sched.Earlier(next, g.now.Add(g.host.TickInterval))
	}
	return next
}

// silentSince implements lease.Silence.
func silentSince(g *Replica, s *grouplog.Session) time.Time {
	r, member := g.state.ReplicaOn(s.Node)
	if nodes := g.host.LiveNodes(); !member || isLive(s.Node, nodes) && isMissing(s, nodes) { // the process has restarted
		return g.now
	}
	m, missed := g.leader.rebalancer.Missing()[r]
	pr, _ := g.rn.progressOf(uint64(r))
	watched := g.quietness.quiet && !missed // the host's watch hears it
	heard := r == g.self || watched || g.isActive(r, &pr)
	switch heardAt, known := g.beats.HeardAt(r); {
	case heard:
		return time.Time{}
	case missed: // waking has reset its last word
		return m.Since
	case !known:
		return g.now
	case g.now.Sub(heardAt) < g.silenceLimit():
		return time.Time{}
	default:
		return heardAt
	}
}

// followCheckpoints must see every applied entry.
func (t *timing) followCheckpoints(g *Replica, e *raftpb.Entry, kind grouplog.Kind) {
	own := e.GetTerm() == t.term
	if silent := t.ledger.Advance(e.GetIndex(), e.GetTerm()); own && len(silent) > 0 {
		t.leases.Inherit(g.now, silent)
		t.expireLeases(g) // repeats the checkpoint at once, since this term may be short too
	}
	if own && kind == grouplog.KindNone {
		g.schedule() // the count starts with the first entry of the term
	}
	var m grouppb.Tick
	if kind != grouplog.KindTick || grouplog.DecodeRecord(e.GetData(), &m) != nil || m.Checkpoint == nil {
		return
	}
	if t.ledger.Record(g.host.Clock.Now(), m.Checkpoint); own {
		t.leases.Committed(m.Checkpoint)
	}
}

// noteAbsent returns the time from which a session counts as missing. For one without a TTL whose node
// has not restarted, checkpoints carry that time to the next leader.
func noteAbsent(g *Replica, s *grouplog.Session, restarted bool) time.Time {
	if restarted || s.TTL > 0 || g.timing == nil {
		notePresent(g, s)
		return g.now
	}
	return timingOf(g).leases.Absent(g.now, s.ID)
}

func notePresent(g *Replica, s *grouplog.Session) {
	if s.TTL == 0 && g.timing != nil {
		timingOf(g).leases.Present(s.ID)
	}
}

// KeepAlive asks the leader to renew a node's sessions.
type KeepAlive struct {
	From    id.Node
	Request *grouppb.KeepAlive
}

func (r KeepAlive) handle(g *Replica) {
	if !g.leadsNow() || g.state.Level == grouplog.LevelBase {
		return
	}
	ack, term, leases, now := *r.Request, g.rn.term(), &timingOf(g).leases, g.host.Clock.Now()
	if ack.CanPause = true; ack.PauseIn != term {
		ack.PauseIn = 0
	}
	ack.Sessions = slices.DeleteFunc(slices.Clone(ack.Sessions), func(session uint64) bool {
		s := g.state.Sessions.Live[session]
		return s == nil || s.Node != r.From || !leases.Renew(now, s, ack.Sent, ack.PauseIn != 0)
	})
	if len(ack.Sessions) == 0 {
		return
	}
	if pending := g.reads.confirmations; len(pending) > 0 && g.now.After(pending[0].until) {
		g.reads.expireConfirmations(g.key, g.now) // a quiesced leader has no tick to do it
	}
	q := &leadConfirmation{read: true, keepAlive: true}
	q.ready = func() bool {
		return !slices.ContainsFunc(ack.Sessions, func(session uint64) bool { return !leases.IsRenewed(session) })
	}
	q.done = func(err error) {
		if err != nil || g.rn.term() != term {
			return
		}
		// An expiry by an earlier leader has been applied by now, or will never commit.
		ack.Sessions = slices.DeleteFunc(ack.Sessions, func(session uint64) bool { return g.state.Sessions.Live[session] == nil })
		ack.Applied = g.state.Index
		g.host.Leases.Acknowledge(r.From, &ack)
	}
	g.reads.confirmWith(g, q)
}

// hasLostLease reports whether the owner has been told of a session's end that the log does not have yet.
func (s *Session) hasLostLease() bool {
	l := s.Lease()
	return l != nil && !s.finished && uint64(l.ID()) == s.prop.Session && l.Err() != nil
}

// expireLostLease has the log end a session whose owner has given it up, so that the next one can open.
func (s *Session) expireLostLease(g *Replica) {
	if s.hasLostLease() && g.host.Ctx.Err() == nil && s.opening.Take(g.now, g.host.TickInterval) {
		last, _, _ := g.state.Sessions.Last(s.prop.Session)
		proposeOrRetry(g, grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: s.prop.Session, Last: last})
	}
}
