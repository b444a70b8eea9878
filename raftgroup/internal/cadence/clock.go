package cadence

import (
	"log/slog"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

const (
	// electionRoundTrips is how many round trips to the farthest voter the
	// shortest election time-out must last. A vote takes two (the first asks
	// whether it may succeed); a heartbeat in a packet that is lost, and lost
	// again when it is repeated, takes four. With fewer, replicas elect for
	// nothing. With the defaults nothing changes up to 200 ms.
	electionRoundTrips = 5
	// maxTimeoutFactor bounds how much longer election time-outs become: round trips
	// that grow since a link is full must not keep a dead leader for minutes.
	maxTimeoutFactor = 5
	// maxCampaignBackoff bounds how often the time doubles for which a candidate waits for votes:
	// 32 election time-outs are enough for disks that take ten seconds for a write, and split few votes.
	maxCampaignBackoff = 5
	// rttInterval is how often a replica looks at its round trips.
	rttInterval = 2 * time.Second
)

// Clock slows the ticks that raft gets down where round trips are long. Raft's
// time-outs are counted in ticks, and cannot be changed while it runs; its
// heartbeats become rarer with them, and stay a tenth of the time-out.
// Replicas need not agree on it: a slow clock is nothing new to raft.
type Clock struct {
	pause    uint8 // between heartbeats, in ticks, as the leader has announced it; 0: none
	factor   uint8 // clock ticks to one of raft's; 0 is 1
	pending  int32 // clock ticks that raft has not had
	lookedAt time.Time
	maxRTT   time.Duration // round trip to another voter, as of then
}

// TimeoutFactor says how much longer than usual election time-outs have to be.
func TimeoutFactor(roundTrip, election time.Duration) int {
	if election <= 0 {
		return 1
	}
	need := electionRoundTrips * roundTrip
	return int(min(max((need+election-1)/election, 1), maxTimeoutFactor))
}

// FailedCampaigns counts the campaigns that have timed out since the replica last knew a leader.
type FailedCampaigns int

// Follow takes a change of the role.
func (n *FailedCampaigns) Follow(was raft.StateType, next *raft.SoftState) {
	switch {
	case next.Lead != raft.None:
		*n = 0
	case was == raft.StateCandidate && next.RaftState == raft.StatePreCandidate:
		*n++
	}
}

// Backoff says how often the time-out of a candidate is doubled. A vote is sent when it is on
// the voter's disk: if that takes longer than the time-out, each one comes too late for its term. One
// campaign in vain changes nothing, since votes are split now and then.
func (n FailedCampaigns) Backoff(role raft.StateType) int {
	if role != raft.StateCandidate {
		return 0
	}
	return min(max(int(n)-1, 0), maxCampaignBackoff)
}

// Ticks turns ticks of the clock into raft's, which are rarer by so many doublings besides.
func (c *Clock) Ticks(n, doublings int) int {
	stretch := int(max(c.factor, 1)) << doublings
	n += min(int(c.pending), stretch-1) // what a slower clock has saved up is not due at once
	n, c.pending = n/stretch, int32(n%stretch)
	return n
}

// Measure looks at the round trips to the other voters, now and then, and reports whether it did.
func (c *Clock) Measure(cfg *hostenv.Config, st *grouplog.State, now time.Time, log *slog.Logger) (looked bool) {
	if cfg.RTT == nil || !c.lookedAt.IsZero() && now.Sub(c.lookedAt) < rttInterval {
		return false
	}
	c.lookedAt, c.maxRTT = now, 0
	for _, v := range st.Conf.GetVoters() {
		node := st.Members[id.Replica(v)]
		if node == cfg.Node {
			continue
		}
		if rtt, ok := cfg.RTT(node); ok {
			c.maxRTT = max(c.maxRTT, rtt)
		}
	}
	stretch := TimeoutFactor(c.maxRTT, baseElection(cfg))
	if stretch != int(max(c.factor, 1)) {
		log.Debug("election time-outs follow the round trip", "rtt", c.maxRTT, "stretch", stretch)
	}
	c.factor = uint8(stretch)
	return true
}

// baseElection is the shortest election time-out where round trips are short.
func baseElection(cfg *hostenv.Config) time.Duration {
	return time.Duration(cfg.ElectionTicks) * cfg.TickInterval
}

// Election is the shortest election time-out here and now.
func (c *Clock) Election(cfg *hostenv.Config) time.Duration {
	return baseElection(cfg) * time.Duration(max(c.factor, 1))
}

// MaxRTT is the round trip to the farthest voter.
func (c *Clock) MaxRTT() time.Duration { return c.maxRTT }

// Horizon is how long a commit may take under any load: two round trips, for a proposer that is not
// the leader, and a queue that keeps disks and links at work. All that is ahead in the log is waited for by
// read barriers, changes of options and members, and the hand-over of the lead, which raft gives up
// after an election time-out.
func (c *Clock) Horizon(cfg *hostenv.Config) time.Duration {
	return 2*c.maxRTT + baseElection(cfg)/4
}
