package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/cadence"
)

// Package cadence decides when ticks and heartbeats are due. This file gathers the facts for it.

func (g *Replica) election() time.Duration { return g.clock.Election(&g.host.Config) }

func (g *Replica) silenceLimit() time.Duration { return g.clock.SilenceLimit(&g.host.Config) }

// isActive reports whether a leader has heard of a member lately.
func (g *Replica) isActive(r id.Replica, pr *tracker.Progress) bool {
	return pr.RecentActive && (r == g.self || !g.beats.IsOverdue(&g.clock, &g.host.Config, r, g.now))
}

// pauseLoad allows no pause during a leadership transfer, which Raft gives up by counting ticks. Nor does it allow
// one in the catalog's group, which all others wait for.
func (g *Replica) pauseLoad() cadence.Load {
	crowd := g.host.ticking.Len() / g.host.SlowClockThreshold
	if crowd < 1 || g.leader.isHandingOver(g.rn) || g.sessions.onlyFollowed() {
		return cadence.Load{}
	}
	if g.host.overload.IsOn() && !g.host.FixedPause {
		crowd = cadence.MaxPause // enough for the longest pause
	}
	return cadence.Load{Crowd: crowd, Backlog: !g.leader.backlogs.IsEmpty() || g.store.sends.withheld}
}

func (d *leaderDuties) isHandingOver(rn *raftNode) bool {
	return !d.transferredAt.IsZero() && rn.BasicStatus().LeadTransferee != raft.None // the status allocates
}

// admitHeartbeat writes the pause into a heartbeat, and reports whether that is to be sent.
func (g *Replica) admitHeartbeat(m *raftpb.Message) bool {
	if g.isLeader() { // else it was deposed in this step, and the pause is its successor's to choose
		g.beats.Announce(&g.clock, &g.host.Config, m, g.pauseLoad, g.now)
	}
	return g.beats.Admit(m, votes(g.state.Conf, m.GetTo()), g.state.Members, g.now)
}

func (g *Replica) cutPause() { g.beats.Cut(&g.clock, g.isLeader()) }

// notePause takes the pause from a heartbeat or an append that raft has had.
func (g *Replica) notePause(m *raftpb.Message) {
	if m.GetFrom() != g.lead && cadence.PauseIn(m) > 0 {
		g.drainReady() // it may be the first word of a leader
	}
	if m.GetFrom() != g.lead {
		return
	}
	g.leaderContact.heardAt = g.now
	if g.clock.FollowPause(m) {
		g.hinted.AllowRepeat()
	}
	if g.clock.IsSlow() {
		g.monitorNearLeader()
	}
}

// ticksToSkip is how many ticks are left out behind each that counts, as of now.
func (g *Replica) ticksToSkip() uint8 {
	if !g.clock.IsSlow() || !g.health.MayWrite() || g.lead == raft.None {
		return 0
	}
	if !g.isLeader() {
		return g.clock.FollowerSkips(&g.host.Config, g.now.Sub(g.leaderContact.heardAt))
	}
	checksVoters := slices.ContainsFunc(g.reads.confirmations, func(q *leadConfirmation) bool { return q.check != nil && !g.now.After(q.check.until) })
	return g.beats.Skips(&g.clock, &g.host.Config, g.pauseLoad(), checksVoters, g.now)
}

// raftTicks is how many of a step's ticks raft gets: all, if the pause has made them rare already.
func (g *Replica) raftTicks(n int) int {
	if n == 0 || g.ticksToSkip() > 0 {
		return n
	}
	return g.clock.Ticks(n, g.failedCampaigns.Backoff(g.role))
}
