package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// The end of a process shows at once: its connections break, and at its address
// connections are refused. The followers of a leader there do not wait for an
// election time-out then. The host asks for a node whose connection broke; if
// the answer is that nobody listens there, followers forget that leader, which
// lets them grant votes (raft's ForgetLeader is made for such a detector), and
// ask for the lead one after the other, skipping those that seem down. They do the same when the leader's node goes
// silent (liveness.Silence), if it is distant or the group saves heartbeats.
//
// That is no more than to ask sooner. Whether a vote is granted, and what an
// election means, is raft's as ever; a leader that lives after all, and reaches
// its followers, is followed again after a moment, and is given up
// for a refusal once in a term. No read relies on a leader's lease.
const (
	// earlyCampaignTicks and earlyCampaignRoundTrips are by how much later each next replica
	// asks for the lead: than the one before it takes to ask whether it may be
	// elected (perhaps twice, if the others have not heard of the refusal yet),
	// and to be.
	earlyCampaignTicks      = 3
	earlyCampaignRoundTrips = 4
)

// earlyCampaign is a follower's attempt to lead before an election time-out is over, in place
// of a leader whose node refuses connections or is silent.
type earlyCampaign struct {
	leader      id.Replica // who was the last to lead
	term        uint64     // in which that leader was given up; 0: none was
	decided     bool       // it was the leader of that term; else of an earlier one
	start, end  time.Time  // when this replica asks for the lead, and stops to
	next        time.Time  // when it asks next
	deafUntil   time.Time  // see isLastWord; zero: the leader was given up for its silence
	forgottenIn uint64     // the last term whose leader raft was made to forget
	// The last pre-vote that came while this replica had a leader, so that raft did not answer it, and when.
	unanswered *raftpb.Message
	askedAt    time.Time
}

// isRestorable reports whether the campaign knows no more than the leader of a term. A replica that has
// given up its leader in this term is not to do so twice.
func (c *earlyCampaign) isRestorable(lead id.Replica, term uint64) bool {
	return c.leader == lead && c.term != term
}

// forgetLeader has raft grant votes although its leader's time is not over.
func (c *earlyCampaign) forgetLeader(g *Replica) {
	if st := g.rn.BasicStatus(); st.Lead != raft.None {
		c.forgottenIn = st.GetTerm()
	}
	if err := g.rn.ForgetLeader(); err != nil {
		g.log.Debug("leader not forgotten", "error", err)
	}
}

// suspectAfterQuiescence gives up the leader of a replica that has just been woken. The replica followed that
// leader until now, so an earlier suspicion of its silence was wrong and must not prevent this one.
func (c *earlyCampaign) suspectAfterQuiescence(g *Replica) {
	if c.deafUntil.IsZero() {
		c.term = 0
	}
	c.forgetLeader(g)
	c.suspectLeader(g)
}

// isDecided tells whether the election of this term is known to be over.
func (c *earlyCampaign) isDecided(st raft.BasicStatus) bool {
	return st.Lead != raft.None || c.forgottenIn == st.GetTerm()
}

// monitorLeader has the host watch the leader's node for silence.
func (c *earlyCampaign) monitorLeader(g *Replica) {
	if node, known := g.nodeOf(c.leader); known && g.actsOnSilence() {
		g.host.Silence.Follow(node)
	}
}

// actsOnSilence reports whether the leader's silence is worth ten pings a second. A learner can only alert the voters,
// which helps if they are quiesced while its own proposals wait. Clients are many, so they monitor only then.
func (g *Replica) actsOnSilence() bool {
	return votes(g.state.Conf, uint64(g.self)) || !g.host.IsClient(g.host.Node) || !g.sessions.isIdle(g.state)
}

// noteOutage records an outage if a successor was elected while the last leader's node is silent. Silence alone
// proves nothing: this node may be the one that is cut off.
func (c *earlyCampaign) noteOutage(g *Replica, successor id.Replica) {
	h, node := g.host, g.state.Members[c.leader]
	if successor == c.leader || !h.IsLinkSuspected(node, g.now) {
		return
	}
	h.Outages.Note(node, g.now)
	for _, voter := range g.state.Conf.GetVoters() {
		if neighbor := g.state.Members[id.Replica(voter)]; h.SameDataCenter(neighbor, node) {
			h.Silence.Follow(neighbor) // the host notes its outage too, if it is silent
			if h.Silence.Suspects(neighbor) {
				h.Outages.Note(neighbor, g.now)
			}
		}
	}
}

// monitorNearLeader is monitorLeader for a follower whose election timeout is suspended, because the leader
// sends few heartbeats or none. The host then watches a near node too.
func (g *Replica) monitorNearLeader() {
	if node, known := g.nodeOf(id.Replica(g.lead)); known && g.actsOnSilence() {
		g.host.Silence.FollowAny(node)
	}
}

// suspectLeader gives up a leader whose node is silent or, once in a term, refuses connections,
// unless this replica has a vote under way.
func (c *earlyCampaign) suspectLeader(g *Replica) {
	if !g.mayStep() || c.leader == 0 || c.leader == g.self || !g.host.AnyUnresponsive() {
		return
	}
	node, known := g.nodeOf(c.leader)
	refuses := g.host.Refusals.Refuses(node)
	silent := g.host.Silence.Suspects(node) && votes(g.state.Conf, uint64(g.self)) // a learner may still be served by a relay
	if !known || !refuses && !silent {
		return
	}
	st := g.rn.BasicStatus()
	again := st.Lead != raft.None && (silent || c.deafUntil.IsZero())     // the last suspicion was wrong
	if !again && c.term == st.GetTerm() && c.decided == c.isDecided(st) { // a leader that was elected since is another matter
		return
	}
	if st.Lead != raft.None && st.Lead != uint64(c.leader) || st.RaftState == raft.StateLeader {
		return
	}
	if c.isVoting(st) {
		return
	}
	wait := earlyCampaignTicks*g.host.TickInterval + earlyCampaignRoundTrips*g.clock.MaxRTT()
	c.term, c.decided, c.deafUntil = st.GetTerm(), c.isDecided(st), g.now.Add(wait)
	why := "refuses connections"
	if !refuses {
		// If the link has only stalled, the leader's next message ends the campaign. Ask for one.
		why, c.deafUntil = "is silent", time.Time{}
		g.tell(c.leader, node, encodeQuiet(grouppb.Quiet_WAKE, 0, 0))
	}
	if st.Lead != raft.None {
		g.log.Info("the leader's node "+why+": not waiting for it", "leader", uint64(c.leader), "term", c.term)
		c.forgetLeader(g)
	}
	rank := 0
	voters := g.state.Conf.GetVoters()
	// The neighbours of a distant, silent leader are probably cut off with it, or else do not suspect it.
	skipNeighbours := !refuses && g.host.Silence.IsDistant(node)
	for _, v := range voters {
		voter := g.state.Members[id.Replica(v)]
		skipped := skipNeighbours && g.host.SameDataCenter(node, voter)
		if v >= uint64(g.self) || v == uint64(c.leader) || skipped {
			continue
		}
		g.tellReplica(id.Replica(v), encodeQuiet(grouppb.Quiet_WAKE, 0, 0)) // a quiesced voter would miss its turn
		if !g.host.SeemsDown(voter) {                                       // if it runs after all, two pre-votes may cross: see winsTie
			rank++
		}
	}
	c.start, c.end = g.now.Add(time.Duration(rank)*wait), g.now.Add(g.election())
	if !slices.Contains(voters, uint64(g.self)) {
		c.end = g.now
	}
	c.next = c.start
	// Who has heard of the refusal first need not ask again, unless this replica's own turn comes before.
	m := c.unanswered
	c.unanswered = nil
	if m != nil && m.GetFrom() < uint64(g.self) && g.now.Sub(c.askedAt) < wait {
		g.onMessage(m, id.Node{})
	}
	c.campaignEarly(g)
}

// alertVoters has an active learner whose leader is silent tell the voters that the group is in use. They may have
// quiesced, and its proposals do not pass through them.
func (g *Replica) alertVoters() {
	if !g.mayStep() || votes(g.state.Conf, uint64(g.self)) || !g.host.Silence.Suspects(g.state.Members[id.Replica(g.lead)]) {
		return
	}
	for _, voter := range g.state.Conf.GetVoters() {
		g.tellReplica(id.Replica(voter), encodeQuiet(grouppb.Quiet_IN_USE, 0, 0))
	}
}

// isVoting tells whether this replica has voted in an election that may not be over, and not for the leader
// that is gone. That one may be elected as soon as the votes are on disk, and another bid would depose it.
func (c *earlyCampaign) isVoting(st raft.BasicStatus) bool {
	return !c.isDecided(st) && st.GetVote() != raft.None && st.GetVote() != uint64(c.leader)
}

// isLastWord tells whether a message is of a leader that has just been given up. What its process had
// sent may arrive behind the refusal, on another connection. Raft would follow it again, and grant no
// vote for an election time-out; so it is dropped, which to raft is a loss like any other.
func (c *earlyCampaign) isLastWord(m *raftpb.Message, now time.Time) bool {
	return c.decided && m.GetTerm() == c.term && m.GetFrom() == uint64(c.leader) && now.Before(c.deafUntil)
}

// onVoteRequest has a replica that is asked for its vote look whether its own
// leader is gone. If so, and if its log is newer than the other's, which
// therefore is not elected, it asks for the lead itself and does not wait.
func (c *earlyCampaign) onVoteRequest(g *Replica, m *raftpb.Message) {
	c.suspectLeader(g)
	if m.GetType() == raftpb.MsgPreVote && g.rn.BasicStatus().Lead != raft.None {
		c.unanswered, c.askedAt = m, g.now
	}
	if c.term == 0 || !c.isCampaigningEarly(g) || !g.now.Before(c.start) {
		return
	}
	g.drainReady() // what was just appended counts
	term, err := g.store.Term(g.lastIndex)
	if err == nil && (m.GetLogTerm() < term || m.GetLogTerm() == term && m.GetIndex() < g.lastIndex) {
		c.start, c.next = g.now, g.now
		c.campaignEarly(g)
	}
}

// winsTie reports whether to ignore a pre-vote that has crossed this replica's own. With equal logs,
// each would grant the other's and the vote would split, so the lower replica ID goes first.
func (c *earlyCampaign) winsTie(g *Replica, m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgPreVote || m.GetFrom() < uint64(g.self) || m.GetIndex() != g.lastIndex {
		return false
	}
	if st := g.rn.BasicStatus(); st.RaftState != raft.StatePreCandidate || m.GetTerm() != st.GetTerm()+1 {
		return false
	}
	if term, err := g.store.Term(g.lastIndex); err != nil || term != m.GetLogTerm() {
		return false
	}
	if c.isCampaigningEarly(g) {
		return true
	}
	// Raft keeps a timeout for the whole term, so equal ones cross in every round. This replica may be unable
	// to win, and therefore goes first only once.
	hasCrossed := g.now.Sub(g.preVotedAt) < g.clock.MaxRTT()+g.host.TickInterval
	if !hasCrossed || g.tieWonFor == m.GetTerm() {
		return false
	}
	g.tieWonFor = m.GetTerm()
	return true
}

// isCampaigningEarly tells whether this replica asks, or will ask, for the lead.
func (c *earlyCampaign) isCampaigningEarly(g *Replica) bool {
	st := g.rn.BasicStatus()
	return c.term == st.GetTerm() && st.Lead == raft.None && !c.isVoting(st) && g.now.Before(c.end)
}

// campaignEarly asks for the lead, if it is time. When it asks first, the others may
// not have heard of the refusal, and then do not answer: it asks again.
func (c *earlyCampaign) campaignEarly(g *Replica) {
	if c.term == 0 || g.catchingUp || !c.isCampaigningEarly(g) || g.now.Before(c.next) {
		return
	}
	c.next = g.now.Add(g.host.TickInterval/2 + g.clock.MaxRTT())
	g.rn.campaign(g.log)
}
