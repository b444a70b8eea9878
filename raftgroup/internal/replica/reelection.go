package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
)

// After a whole cluster has restarted, no replica knows a leader, and each group would wait for an election timeout.
// On a host with many groups, the replica that probably led before campaigns as soon as it sees a majority's nodes.
// This changes only when a pre-vote is sent: it still needs a majority that has no leader. Raft's timeouts remain
// for the groups whose last leader stays away.

const (
	// reelectionTries is how often a replica campaigns ahead of its election timeout.
	reelectionTries = 3
	// reelectionsPerTick is how many replicas of a host do so in one tick.
	reelectionsPerTick = 256
)

// reelection is a restarted replica's attempt to lead again. The zero value makes none.
type reelection struct {
	triesLeft int
	next      time.Time
}

// tick campaigns if it is time. The attempt ends once the replica knows a leader or has voted for another replica.
func (r *reelection) tick(g *Replica) {
	if r.triesLeft == 0 {
		return
	}
	votedForItself := g.hardState.GetVote() == uint64(g.self)
	if g.lead != raft.None || !votedForItself || g.role == raft.StateCandidate {
		*r = reelection{}
		return
	}
	if !g.host.activity.hasManyGroups() || g.catchingUp || g.isHeld() || g.now.Before(r.next) {
		return
	}
	if !g.seesMajority() || g.host.reelections.Add(1) > reelectionsPerTick {
		return
	}
	r.triesLeft--
	r.next = g.now.Add(earlyCampaignTicks*g.host.TickInterval + earlyCampaignRoundTrips*g.clock.MaxRTT())
	g.rn.campaign(g.log)
}

// seesMajority reports whether gossip lists the nodes of a majority of the voters.
func (g *Replica) seesMajority() bool {
	nodes := g.host.LiveNodes()
	return majority.Among(g.state.Conf.GetVoters(), func(r uint64) bool { return isLive(g.state.Members[id.Replica(r)], nodes) })
}

// openWaitingSessions lets the subscriptions that have waited for a leader open their sessions before the next tick.
func (g *Replica) openWaitingSessions() {
	lacksSession := func(s *Session) bool { return s.prop.Session == 0 }
	if g.host.activity.hasManyGroups() && slices.ContainsFunc(g.sessions.subs, lacksSession) {
		g.Post(leaderFound{})
	}
}

// leaderFound is the request of openWaitingSessions.
type leaderFound struct{}

func (leaderFound) handle(g *Replica) {
	if g.mayStep() {
		g.sessions.tickSessions(g)
	}
}
