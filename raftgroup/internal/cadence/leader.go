package cadence

import (
	"math/bits"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// Leader chooses a leader's pauses, and the heartbeats that it leaves out.
type Leader struct {
	pauses     pauses
	heartbeats heartbeatFilter
}

// Load is what a leader's pause depends on. The zero value allows none.
type Load struct {
	Crowd   int  // active groups on the node, in multiples of Config.SlowClockThreshold
	Backlog bool // appends wait for queue capacity
}

// pauses is what a leader needs to choose them.
type pauses struct {
	chosenAt time.Time // the step that did: all its heartbeats announce the same
	quorumAt time.Time // when it had last heard a majority
	heard    uint64    // since then: a bit for each voter, by its place among them
	words    []lastWord
	cut      bool // the next heartbeats go out at once, and to all
}

// lastWord is when a leader has last heard of a member, or has left out a heartbeat since it had.
type lastWord struct {
	from uint64
	at   time.Time
}

// noteWord notes a word from another replica, if that is a member.
func (p *pauses) noteWord(from uint64, members map[id.Replica]id.Node, now time.Time) {
	for i := range p.words {
		if p.words[i].from == from {
			p.words[i].at = now
			return
		}
	}
	p.words = slices.DeleteFunc(append(p.words, lastWord{from, now}), func(w lastWord) bool {
		_, member := members[id.Replica(w.from)]
		return !member
	})
}

// noteHeard notes a word from another replica.
func (p *pauses) noteHeard(from uint64, voters []uint64, now time.Time) {
	if i := slices.Index(voters, from); i >= 0 {
		p.heard |= 1 << i
	}
	if majority.Is(1+bits.OnesCount64(p.heard), len(voters)) {
		p.quorumAt, p.heard = now, 0
	}
}

// OnRole starts over when the replica begins to lead, or ceases to.
func (l *Leader) OnRole(now time.Time) { l.pauses = pauses{quorumAt: now} }

// Trim releases the memory that a quiesced leader does not need.
func (l *Leader) Trim() { l.heartbeats = heartbeatFilter{} }

// BeginStep says whether the step has a tick.
func (l *Leader) BeginStep(ticking bool) { l.heartbeats.ticking = ticking }

// EndTick ends a step with a tick, whose heartbeats are out.
func (l *Leader) EndTick() { l.heartbeats.tick() }

// OnAppend records an append that was sent.
func (l *Leader) OnAppend(to uint64) { l.heartbeats.noteAppend(to) }

// OnAck records that a follower has acknowledged an index.
func (l *Leader) OnAck(from, index uint64) { l.heartbeats.noteAck(from, index) }

// OnHeard records a message from another replica. Vote requests do not count.
func (l *Leader) OnHeard(from uint64, st *grouplog.State, now time.Time) {
	l.pauses.noteHeard(from, st.Conf.GetVoters(), now)
	l.pauses.noteWord(from, st.Members, now)
}

// HeardAt returns when the leader last heard a member, or had no need to.
func (l *Leader) HeardAt(member id.Replica) (at time.Time, known bool) {
	for _, w := range l.pauses.words {
		if w.from == uint64(member) {
			return w.at, true
		}
	}
	return time.Time{}, false
}

// MajorityAt returns when the leader last heard a majority.
func (l *Leader) MajorityAt() time.Time { return l.pauses.quorumAt }

// IsOverdue reports whether a member has not answered although the pause is well over. Raft forgets who is active
// once in ten of its ticks, which are ten pauses: too rarely to choose the next voters by.
func (l *Leader) IsOverdue(c *Clock, cfg *hostenv.Config, member id.Replica, now time.Time) bool {
	if c.pause == 0 {
		return false
	}
	at, known := l.HeardAt(member)
	return !known || now.Sub(at) >= c.Pause(cfg)+c.Election(cfg)
}

// wantedPause is the pause that the leader would like to make; 0: none. It makes one as long as it hears a majority,
// even late: a node that is too busy to answer would else get more to do. A pause grows by no more than a follower
// would bear that has not heard of it.
func (l *Leader) wantedPause(c *Clock, cfg *hostenv.Config, load Load, now time.Time) uint8 {
	if load.Crowd < 1 || now.Sub(l.MajorityAt()) >= c.SilenceLimit(cfg) {
		return 0
	}
	pause := min(cfg.SlowClockPause+load.Crowd-1, MaxPause, 2*cfg.ElectionTicks, 2*int(c.pause)+cfg.ElectionTicks/2)
	if load.Backlog {
		pause = min(pause, backlogPause)
	}
	return uint8(pause)
}

// Announce writes the pause into a heartbeat. It calls load only for the first heartbeat of a step.
func (l *Leader) Announce(c *Clock, cfg *hostenv.Config, m *raftpb.Message, load func() Load, now time.Time) {
	if p := &l.pauses; !p.chosenAt.Equal(now) {
		pause := l.wantedPause(c, cfg, load(), now)
		if pause != c.pause || p.cut {
			l.heartbeats.tick() // none is redundant
		}
		c.pause, p.chosenAt, p.cut = pause, now, false
	}
	if c.pause > 0 {
		m.Index = new(uint64(c.pause))
	}
}

// Admit follows Announce, and reports whether the heartbeat is sent. It may remove a read's context.
func (l *Leader) Admit(m *raftpb.Message, toVoter bool, members map[id.Replica]id.Node, now time.Time) bool {
	switch {
	case toVoter:
	case PauseIn(m) > 0:
		// Any heartbeat may be the one that tells a learner of the pause. Its appends may also wait for one:
		// see relay.Routes.Order.
		return true
	case len(m.Context) > 0: // a learner confirms no read, so it gets heartbeats only on ticks
		if !l.heartbeats.ticking {
			return false
		}
		m.Context = nil
	}
	if l.heartbeats.isRedundant(m) {
		l.pauses.noteWord(m.GetTo(), members, now)
		return false
	}
	return true
}

// Cut has a leader send heartbeats with the next tick, since a member may be waiting for one.
func (l *Leader) Cut(c *Clock, leads bool) { l.pauses.cut = c.pause > 0 && leads }

// OnWake is for a leader that wakes: for its followers the pause is long over. They have agreed to rest,
// so that does not count as their silence. If no node is in doubt the pauses go on without an answer: when
// thousands wake at once, answers are late.
func (l *Leader) OnWake(c *Clock, leads, noDoubt bool, now time.Time) {
	l.Cut(c, leads)
	if noDoubt {
		l.pauses.quorumAt = now
	}
	for i := range l.pauses.words {
		l.pauses.words[i].at = now
	}
}

// Skips is how many ticks the leader leaves out after each that counts.
func (l *Leader) Skips(c *Clock, cfg *hostenv.Config, load Load, checksVoters bool, now time.Time) uint8 {
	if l.pauses.cut {
		return 0
	}
	pause := min(c.pause, l.wantedPause(c, cfg, load, now))
	if checksVoters {
		pause = min(pause, MaxPause/2) // the check ends by a tick, and its caller does not wait for long
	}
	return c.skips(pause)
}
