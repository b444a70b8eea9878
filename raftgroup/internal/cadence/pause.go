package cadence

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// MaxPause bounds the pause, in ticks: 9,216 groups reach it. A machine that falls silent is noticed no later
// for it, because the followers' hosts ping the node of a leader that pauses (liveness.Silence).
const MaxPause = 20

// backlogPause is the longest one while appends wait for room, which ticks look for.
const backlogPause = 3

// IsSlow reports whether the leader pauses between its heartbeats.
func (c *Clock) IsSlow() bool { return c.pause > 0 }

// OnNewLeader forgets the pause of the previous leader.
func (c *Clock) OnNewLeader() { c.pause = 0 }

// Pause is the announced time between heartbeats, or 0.
func (c *Clock) Pause(cfg *hostenv.Config) time.Duration {
	return time.Duration(c.pause) * cfg.TickInterval
}

// SilenceLimit is how long a leader and a follower may not hear of one another before either takes the other for gone.
func (c *Clock) SilenceLimit(cfg *hostenv.Config) time.Duration {
	return 2*c.Pause(cfg) + c.Election(cfg)
}

// RepeatPause writes the pause into a leader's append: a follower that gets many gets no heartbeats.
func (c *Clock) RepeatPause(m *raftpb.Message) {
	if c.pause > 0 {
		m.RejectHint = new(uint64(c.pause))
	}
}

// PauseIn returns the pause that a heartbeat or an append announces, in ticks.
func PauseIn(m *raftpb.Message) uint64 {
	if m.GetType() == raftpb.MsgHeartbeat {
		return m.GetIndex()
	}
	return m.GetRejectHint()
}

// FollowPause takes the pause from the leader's heartbeat or append. It reports whether the follower must repeat its
// last acknowledgement when asked: that may be lost, and the leader would not ask again for a whole pause.
func (c *Clock) FollowPause(m *raftpb.Message) (repeatAck bool) {
	beat, pause := m.GetType() == raftpb.MsgHeartbeat, PauseIn(m)
	if !beat {
		pause = max(pause, uint64(c.pause)) // heartbeats overtake appends
	}
	c.pause = uint8(min(pause, MaxPause))
	return beat && pause > 0
}

// FollowerSkips is how many ticks a follower leaves out after each that counts, once its leader has been silent so long.
func (c *Clock) FollowerSkips(cfg *hostenv.Config, silence time.Duration) uint8 {
	left := 2*c.Pause(cfg) - silence
	return c.skips(uint8(min(max(left/cfg.TickInterval, 0), time.Duration(c.pause))))
}

// skips turns a pause into ticks to leave out. Where long round trips make heartbeats rare,
// they do not become rarer.
func (c *Clock) skips(pause uint8) uint8 {
	if int(pause) > int(max(c.factor, 1)) {
		return pause - 1
	}
	return 0
}
