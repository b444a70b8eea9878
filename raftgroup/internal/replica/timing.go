package replica

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/clustertime"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lease"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// tickInFlight is how long a leader expects an entry that it has stamped to serve as a tick.
const tickInFlight = 500 * time.Millisecond

// timing holds a replica's log time, timers and session expiry. Only groups that use them have it. It
// runs on alarms instead of ticks, so that the group can stay quiesced.
type timing struct {
	holdover clustertime.Holdover
	alarm    time.Time
	ledger   lease.Ledger
	early    earlyExpiry

	releasing retry.Backoff // see releaseKeys

	tickedIn *time.Time // the host's tick after which this replica last proposed one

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
	t.early.updateWatch(g)
	if !g.state.Deleted {
		for _, sub := range g.sessions.subs {
			g.sessions.requestLevel(g, sub)
		}
		t.releaseKeys(g)
		alarm = sched.Earlier(t.proposeTick(g), t.expireLeases(g))
		alarm = sched.Earlier(alarm, g.sessions.nextKeyPoll())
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
	g.host.Time.NoteLead(time.Duration(floor - now))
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
		if grouplog.DecodeRecord(data, &m) != nil {
			return false
		}
		redundant := m.Deadline <= g.state.Clock || m.Deadline <= t.stamped && time.Duration(now-t.stamped).Abs() < tickInFlight
		if m.Checkpoint == nil && (m.Deadline > now || redundant) {
			return false
		}
	}
	if kind == grouplog.KindEpoch {
		now = max(now, g.host.Time.Latest()) // a floor below that of a lost history would repeat its numbers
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
	// One for each tick of the host, which is what alarms allow. So readers and other steps add none.
	if hostTick := g.host.tickedAt.Load(); hostTick != t.tickedIn {
		t.tickedIn = hostTick
		proposeOrRetry(g, grouplog.KindTick, &grouppb.Tick{Deadline: deadline})
	}
	return g.now
}

// proposeOrRetry proposes a record that its caller repeats until it is applied.
func proposeOrRetry(g *Replica, kind grouplog.Kind, body grouplog.Record) {
	if !g.health.MayWrite() || g.lead == raft.None {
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

// LogTime asks for this replica's estimate of the present log time. Unlike timing.now, it trusts a clock that no
// other node has confirmed.
type LogTime struct{}

func (LogTime) serve(g *Replica, reply func(time.Time, error)) {
	if !g.isRunning() {
		reply(time.Time{}, api.ErrGroupFailed)
		return
	}
	floor := timingOf(g).holdover.Now(g.now, g.state.Clock)
	now, _ := g.host.Time.Now(g.state.Clock, false)
	reply(time.Unix(0, max(now, floor)), nil)
}
