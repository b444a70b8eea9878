package replica

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/clustertime"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lease"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

const (
	// tickPause is the least time between two ticks that no reader waits for.
	tickPause = 50 * time.Millisecond
	// tickInFlight is how long a leader expects an entry that it has stamped to serve as a tick.
	tickInFlight = 500 * time.Millisecond
)

// timing holds a replica's log time, timers and session expiry. Only groups that use them have it. It
// runs on alarms instead of ticks, so that the group can stay quiesced.
type timing struct {
	holdover clustertime.Holdover
	alarm    time.Time

	tickFor  int64 // the deadline of the last tick proposed here
	tickedAt time.Time

	// Of the term in which this replica last led.
	term    uint64
	stamped int64 // the newest timestamp given out
	leases  lease.Table
}

// timingOf returns the replica's timing, and creates it at first use.
func timingOf(g *Replica) *timing {
	if g.timing == nil {
		g.timing = new(timing)
		g.host.Time.Start()
	}
	t := g.timing
	if t.term != g.ledTerm {
		t.term, t.stamped, t.leases = g.ledTerm, 0, lease.Table{}
	}
	return t
}

// step proposes what time has made due, and sets the next alarm.
func (t *timing) step(g *Replica) {
	var alarm time.Time
	if g.state.Level > grouplog.LevelBase {
		t.holdover.Now(g.now, g.state.Clock) // followers keep it running too, for when they lead
	}
	if !g.state.Deleted {
		for _, sub := range g.sessions.subs {
			g.sessions.requestLevel(g, sub)
		}
		alarm = sched.Earlier(t.proposeTick(g), t.expireLeases(g))
	}
	if !alarm.IsZero() || !t.alarm.IsZero() {
		t.alarm = alarm
		g.host.alarms.Set(g, alarm)
	}
}

// now returns the current log time, and whether other clocks have verified it.
func (t *timing) now(g *Replica) (int64, bool) {
	now, verified := g.host.Time.Now(g.state.Clock, len(g.state.Conf.GetVoters()) == 1)
	if !verified && g.isLeader() {
		g.host.Time.Consult(hostenv.NodesOf(g.state.Members))
	}
	if g.state.Level == grouplog.LevelBase {
		return now, verified
	}
	floor := t.holdover.Now(g.now, g.state.Clock)
	if !verified {
		return floor, false
	}
	return max(now, floor), true
}

// stamp writes the log time into an entry. It refuses while the time is unverified, and refuses
// ticks that are early or redundant: every subscriber's node proposes one.
func (t *timing) stamp(g *Replica, kind grouplog.Kind, data []byte) bool {
	now, verified := t.now(g)
	if !verified {
		return false
	}
	if kind == grouplog.KindTick {
		var m grouppb.Tick
		if grouplog.DecodeRecord(data, &m) != nil || m.Deadline > now || m.Deadline <= g.state.Clock ||
			m.Deadline <= t.stamped && time.Duration(now-t.stamped).Abs() < tickInFlight {
			return false
		}
	}
	t.stamped = now
	grouplog.StampVerified(data, now)
	return true
}

// proposeTick asks for an entry when a local state machine's deadline has come. It returns when to look again.
func (t *timing) proposeTick(g *Replica) time.Time {
	var deadline int64
	var overdue bool
	for _, sub := range g.sessions.subs {
		// A deadline that the log has reached needs no tick: the machine has yet to apply that entry.
		if next, waited := sub.port.Deadline(); next > g.state.Clock {
			if overdue = overdue || waited; deadline == 0 || next < deadline {
				deadline = next
			}
		}
	}
	if deadline == 0 {
		return time.Time{}
	}
	if now, _ := t.now(g); now < deadline && !overdue {
		return g.now.Add(time.Duration(deadline - now))
	}
	if g.now.Sub(t.tickedAt) >= tickPause || overdue && deadline != t.tickFor {
		t.tickFor, t.tickedAt = deadline, g.now
		proposeOrRetry(g, grouplog.KindTick, &grouppb.Tick{Deadline: deadline})
	}
	return t.tickedAt.Add(tickPause)
}

// proposeOrRetry proposes a record that its caller repeats until it is applied.
func proposeOrRetry(g *Replica, kind grouplog.Kind, body grouplog.Record) {
	if g.diskFull || g.lead == raft.None {
		return
	}
	if err := g.proposeRecord(kind, body); err != nil {
		g.log.Debug("record not proposed, will try again", "kind", kind, "error", err)
	}
}

// withLogTime adds the leader's log time to the answer to a read.
func withLogTime(g *Replica, reply func(subscription.ReadPoint, error)) func(uint64, error) {
	return func(index uint64, err error) {
		point := subscription.ReadPoint{Index: index}
		if err == nil && g.state.Level > grouplog.LevelBase {
			var verified bool
			if point.Time, verified = timingOf(g).now(g); !verified {
				err = fmt.Errorf("group %s: %w: the leader has not checked its clock yet", g.key, api.ErrBusy)
			}
		}
		reply(point, err)
	}
}

// expireLeases has the leader expire the sessions that were not renewed. It returns when to look again.
func (t *timing) expireLeases(g *Replica) time.Time {
	if !g.leadsNow() {
		return time.Time{}
	}
	expired, next := t.leases.Expired(g.now, g.state.Sessions.Live)
	for _, session := range expired {
		g.log.Debug("expiring session after its TTL", "session", session)
		proposeOrRetry(g, grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: session})
	}
	return next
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
	ack, term := *r.Request, g.term()
	ack.Sessions = slices.DeleteFunc(slices.Clone(ack.Sessions), func(session uint64) bool {
		s := g.state.Sessions.Live[session]
		return s == nil || s.Node != r.From || !timingOf(g).leases.Renew(g.now, s)
	})
	if len(ack.Sessions) == 0 {
		return
	}
	if pending := g.reads.confirmations; len(pending) > 0 && g.now.After(pending[0].until) {
		g.reads.expireConfirmations(g) // a quiesced leader has no tick to do it
	}
	g.reads.confirmWith(g, &leadConfirmation{read: true, keepAlive: true, done: func(err error) {
		if err != nil || g.term() != term {
			return
		}
		// An expiry by an earlier leader has been applied by now, or will never commit.
		ack.Sessions = slices.DeleteFunc(ack.Sessions, func(session uint64) bool { return g.state.Sessions.Live[session] == nil })
		g.host.Leases.Acknowledge(r.From, &ack)
	}})
}

// hasLostLease reports whether the owner has been told of a session's end that the log does not have yet.
func (s *Session) hasLostLease() bool {
	l := s.Lease()
	return l != nil && !s.finished && uint64(l.ID()) == s.prop.Session && l.Err() != nil
}

// expireLostLease has the log end a session whose owner has given it up, so that the next one can open.
func (s *Session) expireLostLease(g *Replica) {
	if s.hasLostLease() && g.host.Ctx.Err() == nil && s.opening.isDue(g.now, g.host.TickInterval) {
		s.opening.tried(g.now)
		last, _, _ := g.state.Sessions.Last(s.prop.Session)
		proposeOrRetry(g, grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: s.prop.Session, Last: last})
	}
}
