package replica

import (
	"math/bits"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
)

// Where many groups are awake, their clocks alone would keep the node busy: of each tick of a leader come
// five steps and four messages. So a leader there pauses between its heartbeats, the longer the more
// groups there are, and leaves out the ticks in between. Its followers may be on nodes with few
// groups. So each heartbeat announces the pause behind it, in the field Index, which raft does not
// use there, and each append repeats it in RejectHint. A leader makes no longer pause than it has announced. A
// follower leaves out ticks until the next heartbeat but one is due, since one is left out behind an append
// (send.go). Most of its election time-out is still ahead of it then.
//
// So the heartbeats of a node's leaders do not grow in number with them, and busy groups have none. Else a node
// with too much to do would get more: a follower that is behind is sent an append with each answer to one.
//
// To raft these are clocks that go slowly, on which only its progress depends.

// maxPause bounds the pause, in ticks: 9,216 groups reach it. A machine that falls silent is noticed no later
// for it, because the followers' hosts ping the node of a leader that pauses (liveness.Silence).
const maxPause = 20

// backlogPause is the longest one while appends wait for room, which ticks look for.
const backlogPause = 3

// slowClock stretches a replica's heartbeat interval.
type slowClock struct {
	pause uint8 // between heartbeats, in ticks, as the leader has announced it (slowclock.go); 0: none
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

// isActive reports whether a leader has heard of a member lately. Raft forgets that once in ten of its
// ticks, which are ten pauses: too rarely to choose the next voters by.
func (c *slowClock) isActive(g *Replica, r id.Replica, pr *tracker.Progress) bool {
	if !pr.RecentActive || c.pause == 0 || r == g.self {
		return pr.RecentActive
	}
	return slices.ContainsFunc(g.leader.pauses.words, func(w lastWord) bool {
		return w.from == uint64(r) && g.now.Sub(w.at) < c.pauseTime(g)+g.election()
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

// wantedPause is the pause that this leader would like to make; 0: none. It makes one as long
// as it hears a majority, even late: a node that is too busy to answer would else get more to do. It makes
// none where raft counts ticks to give something up: the lead, or handing it over. Nor does the
// catalog's group, which all others wait for. A pause grows by no more than a follower would bear that has not heard of it.
func (c *slowClock) wantedPause(g *Replica) uint8 {
	cfg, d := &g.host.Config, &g.leader
	crowd := g.host.ticking.Len() / cfg.SlowClockThreshold
	if crowd < 1 || g.now.Sub(d.pauses.quorumAt) >= g.silenceLimit() || d.isHandingOver(g.rn) || g.sessions.onlyFollowed() {
		return 0
	}
	pause := min(cfg.SlowClockPause+crowd-1, maxPause, 2*cfg.ElectionTicks, 2*int(c.pause)+cfg.ElectionTicks/2)
	if !d.backlogs.IsEmpty() || g.store.sends.withheld {
		pause = min(pause, backlogPause)
	}
	return uint8(pause)
}

func (d *leaderDuties) isHandingOver(rn *raftNode) bool {
	return !d.transferredAt.IsZero() && rn.BasicStatus().LeadTransferee != raft.None // the status allocates
}

func (c *slowClock) pauseTime(g *Replica) time.Duration {
	return time.Duration(c.pause) * g.host.TickInterval
}

// silenceLimit is how long a leader and a follower may not hear of one another before either takes the other for gone.
func (g *Replica) silenceLimit() time.Duration { return 2*g.slow.pauseTime(g) + g.election() }

// announcePause writes the pause into a heartbeat of this leader, and reports whether there is one.
func (c *slowClock) announcePause(g *Replica, m *raftpb.Message) bool {
	if !g.isLeader() {
		return false // deposed in this step: the pause is its successor's to choose
	}
	if p := &g.leader.pauses; !p.chosenAt.Equal(g.now) {
		pause := c.wantedPause(g)
		if pause != c.pause || p.cut {
			g.heartbeats.tick() // none is redundant
		}
		c.pause, p.chosenAt, p.cut = pause, g.now, false
	}
	if c.pause > 0 {
		m.Index = new(uint64(c.pause))
	}
	return c.pause > 0
}

// repeatPause writes the pause into an append: a follower that gets many gets no heartbeats.
func (c *slowClock) repeatPause(g *Replica, m *raftpb.Message) {
	if c.pause > 0 && g.isLeader() {
		m.RejectHint = new(uint64(c.pause))
	}
}

// cutPause has a leader send heartbeats with the next tick, since a member may be waiting for one.
func (c *slowClock) cutPause(g *Replica) { g.leader.pauses.cut = c.pause > 0 && g.isLeader() }

// pauseAfterRest is for a leader that wakes: for its followers the pause is long over. They have agreed to rest,
// so that does not count as their silence. If no node is in doubt the pauses go on without an answer: when
// thousands wake at once, answers are late.
func (c *slowClock) pauseAfterRest(g *Replica, noDoubt bool) {
	c.cutPause(g)
	p := &g.leader.pauses
	if noDoubt {
		p.quorumAt = g.now
	}
	for i := range p.words {
		p.words[i].at = g.now
	}
}

// notePause takes the pause from a heartbeat or an append that raft has had.
func (c *slowClock) notePause(g *Replica, m *raftpb.Message) {
	beat, pause := m.GetType() == raftpb.MsgHeartbeat, m.GetIndex()
	if !beat {
		pause = m.GetRejectHint()
	}
	if m.GetFrom() != g.lead && pause > 0 {
		g.drainReady() // it may be the first word of a leader
	}
	if m.GetFrom() != g.lead {
		return
	}
	if !beat {
		pause = max(pause, uint64(c.pause)) // heartbeats overtake appends
	} else if pause > 0 {
		g.hinted.AllowRepeat() // it may be lost, and the leader is about to ask
	}
	c.pause, g.leaderContact.heardAt = uint8(min(pause, maxPause)), g.now
	if pause > 0 {
		g.monitorNearLeader()
	}
}

// ticksToSkip is how many ticks are left out behind each that counts, as of now. Where long round
// trips or the configuration make heartbeats rare, they do not become rarer.
func (c *slowClock) ticksToSkip(g *Replica) uint8 {
	pause := c.pause
	switch {
	case pause == 0 || !g.health.MayWrite() || g.lead == raft.None:
		return 0
	case g.isLeader():
		if g.leader.pauses.cut {
			return 0
		}
		if slices.ContainsFunc(g.reads.confirmations, func(q *leadConfirmation) bool { return q.check != nil && !g.now.After(q.check.until) }) {
			pause = min(pause, maxPause/2) // a check of the voters ends by a tick, and its caller does not wait for long
		}
		pause = min(pause, c.wantedPause(g))
	default:
		left := 2*c.pauseTime(g) - g.now.Sub(g.leaderContact.heardAt)
		pause = uint8(min(max(left/g.host.TickInterval, 0), time.Duration(pause)))
	}
	if ticks := int(pause) / g.host.HeartbeatTicks; ticks > int(max(g.raftClock.factor, 1)) {
		return uint8(ticks - 1)
	}
	return 0
}

// raftTicks is how many of a step's ticks raft gets: all, if the pause has made them rare already.
func (c *slowClock) raftTicks(g *Replica, n int) int {
	if n == 0 || c.ticksToSkip(g) > 0 {
		return n
	}
	return g.raftClock.ticks(n, g.failedCampaigns.backoff(g.role))
}
