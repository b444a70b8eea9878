package raftgroup

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
)

// The end of a process shows at once: its connections break, and at its address
// connections are refused. The followers of a leader there do not wait for an
// election time-out then. The host asks for a node whose connection broke; if
// the answer is that nobody listens there, followers forget that leader, which
// lets them grant votes (raft's ForgetLeader is made for such a detector), and
// ask for the lead one after the other.
//
// That is no more than to ask sooner. Whether a vote is granted, and what an
// election means, is raft's as ever; a leader that lives after all, and reaches
// its followers, is followed again after a moment, and is given up
// like this once in a term. No read relies on a leader's lease.
const (
	// probeTicks is how many ticks a node is asked for after its connection
	// broke. More than one: the end of a process closes one socket after the other.
	probeTicks = 5
	// refusedFor is how long a refusal counts, unless the node is heard of before.
	refusedFor = 10 * time.Second
	// earlyCampaignTicks and earlyCampaignRoundTrips are by how much later each next replica
	// asks for the lead: than the one before it takes to ask whether it may be
	// elected (perhaps twice, if the others have not heard of the refusal yet),
	// and to be.
	earlyCampaignTicks      = 3
	earlyCampaignRoundTrips = 4
)

// refusals is what a host knows of nodes whose connections broke. It has a lock
// of its own, which is held over no call of anybody else's.
type refusals struct {
	mu   sync.Mutex
	list []*brokenNode // ordered by node: a replay must not depend on map order
	some atomic.Bool   // whether any of them refuses
}

// brokenNode is a node whose connection broke, until it is heard of again.
type brokenNode struct {
	node   id.Node
	probes int       // that are left
	since  time.Time // when it refused; zero: it has not
}

func (r *refusals) at(node id.Node) (int, bool) {
	return slices.BinarySearchFunc(r.list, node, func(b *brokenNode, n id.Node) int { return b.node.Compare(n) })
}

// broke notes that a connection with a node broke; false: it is asked for already.
func (r *refusals) broke(node id.Node) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, known := r.at(node)
	if !known {
		r.list = slices.Insert(r.list, i, &brokenNode{node: node, probes: probeTicks})
	}
	return !known
}

// refused notes that nobody listens where a node was.
func (r *refusals) refused(node id.Node, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, known := r.at(node)
	if !known {
		r.list = slices.Insert(r.list, i, &brokenNode{node: node})
	}
	r.list[i].since, r.list[i].probes = now, 0
	r.some.Store(true)
}

// heard forgets a node that is there.
func (r *refusals) heard(node id.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.at(node); known {
		r.removeLocked(func(b *brokenNode) bool { return b.node == node })
	}
}

func (r *refusals) removeLocked(which func(*brokenNode) bool) {
	r.list = slices.DeleteFunc(r.list, which)
	r.some.Store(slices.ContainsFunc(r.list, func(b *brokenNode) bool { return !b.since.IsZero() }))
}

// refuses tells whether a node has refused a connection lately.
func (r *refusals) refuses(node id.Node) bool {
	if !r.some.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	i, known := r.at(node)
	return known && !r.list[i].since.IsZero()
}

// next counts a tick: who is to be asked for once more.
func (r *refusals) next(now time.Time) (probes []id.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.list {
		if b.probes > 0 {
			b.probes--
			probes = append(probes, b.node)
		}
	}
	if len(r.list) > 0 {
		r.removeLocked(func(b *brokenNode) bool {
			return b.probes == 0 && (b.since.IsZero() || now.Sub(b.since) >= refusedFor)
		})
	}
	return probes
}

// probe asks for a node: a ping has the network connect.
func (h *Host) probe(node id.Node) {
	h.sendNode(node, wirePing, &grouppb.NodePing{})
	h.net.Flush()
}

// connect has the network connect to nodes whose votes may be asked for soon.
// Followers have nothing to say to one another, so that no connection stands, and
// making one takes two round trips, in each direction: half a second across an ocean.
func (h *Host) connect(nodes map[id.Node]bool) {
	// In order: a replay must not depend on map order.
	for _, node := range slices.SortedFunc(maps.Keys(nodes), id.Node.Compare) {
		h.probe(node)
	}
}

// PeerRefused hears that a connection with a node was refused: nobody listens at
// its address, so that its process has most likely ended. It comes beside
// PeerDown, and may be wrong.
func (h *Host) PeerRefused(node id.Node) {
	h.refusals.refused(node, h.cfg.Clock.Now())
	for _, g := range h.replicas() {
		if st := g.status.Load(); !st.Quiet && !st.IsLeader && st.concerns(node) { // those that are quiet look when they wake
			g.call(g.suspectRefusedLeader)
		}
	}
}

// earlyCampaign is a follower's attempt to lead before an election time-out is over, in place
// of a leader whose node refuses connections.
type earlyCampaign struct {
	leader      id.Replica // who was the last to lead
	term        uint64     // in which that leader was given up; 0: none was
	decided     bool       // it was the leader of that term; else of an earlier one
	start, end  time.Time  // when this replica asks for the lead, and stops to
	next        time.Time  // when it asks next
	deafUntil   time.Time  // see isLastWord
	forgottenIn uint64     // the last term whose leader raft was made to forget
	// The last pre-vote that came while this replica had a leader, so that raft did not answer it, and when.
	unanswered *raftpb.Message
	askedAt    time.Time
}

// forgetLeader has raft grant votes although its leader's time is not over.
func (g *Group) forgetLeader() {
	if st := g.rn.BasicStatus(); st.Lead != raft.None {
		g.earlyCampaign.forgottenIn = st.GetTerm()
	}
	if err := g.rn.ForgetLeader(); err != nil {
		g.log.Debug("leader not forgotten", "error", err)
	}
}

// isDecided tells whether the election of this term is known to be over.
func (c *earlyCampaign) isDecided(st raft.BasicStatus) bool {
	return st.Lead != raft.None || c.forgottenIn == st.GetTerm()
}

// suspectRefusedLeader gives up a leader whose node refuses connections, once in a term,
// unless this replica has a vote under way.
func (g *Group) suspectRefusedLeader() {
	c := &g.earlyCampaign
	if g.rn == nil || g.failure != nil || g.diskFull || c.leader == 0 || c.leader == g.self || !g.host.refusals.some.Load() {
		return
	}
	st := g.rn.BasicStatus()
	if c.term == st.GetTerm() && c.decided == c.isDecided(st) { // a leader that was elected since is another matter
		return
	}
	if st.Lead != raft.None && st.Lead != uint64(c.leader) || st.RaftState == raft.StateLeader {
		return
	}
	if c.isVoting(st) {
		return
	}
	node, known := g.nodeOf(c.leader)
	if !known || !g.host.refusals.refuses(node) {
		return
	}
	wait := earlyCampaignTicks*g.host.cfg.TickInterval + earlyCampaignRoundTrips*g.raftClock.maxRTT
	c.term, c.decided, c.deafUntil = st.GetTerm(), c.isDecided(st), g.now.Add(wait)
	if st.Lead != raft.None {
		g.log.Info("the leader's node refuses connections: not waiting for it", "leader", uint64(c.leader), "term", c.term)
		g.forgetLeader()
	}
	rank := 0
	voters := g.state.Conf.GetVoters()
	for _, v := range voters {
		if v < uint64(g.self) && v != uint64(c.leader) {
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
	g.campaignEarly()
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
func (g *Group) onVoteRequest(m *raftpb.Message) {
	g.suspectRefusedLeader()
	if m.GetType() == raftpb.MsgPreVote && g.rn.BasicStatus().Lead != raft.None {
		g.earlyCampaign.unanswered, g.earlyCampaign.askedAt = m, g.now
	}
	if g.earlyCampaign.term == 0 || !g.isCampaigningEarly() || !g.now.Before(g.earlyCampaign.start) {
		return
	}
	g.drainReady() // what was just appended counts
	term, err := g.store.Term(g.lastIndex)
	if err == nil && (m.GetLogTerm() < term || m.GetLogTerm() == term && m.GetIndex() < g.lastIndex) {
		g.earlyCampaign.start, g.earlyCampaign.next = g.now, g.now
		g.campaignEarly()
	}
}

// isCampaigningEarly tells whether this replica asks, or will ask, for the lead.
func (g *Group) isCampaigningEarly() bool {
	c, st := &g.earlyCampaign, g.rn.BasicStatus()
	return c.term == st.GetTerm() && st.Lead == raft.None && !c.isVoting(st) && g.now.Before(c.end)
}

// campaignEarly asks for the lead, if it is time. When it asks first, the others may
// not have heard of the refusal, and then do not answer: it asks again.
func (g *Group) campaignEarly() {
	c := &g.earlyCampaign
	if c.term == 0 || g.catchingUp || !g.isCampaigningEarly() || g.now.Before(c.next) {
		return
	}
	c.next = g.now.Add(g.host.cfg.TickInterval/2 + g.raftClock.maxRTT)
	if err := g.rn.Campaign(); err != nil {
		g.log.Debug("does not ask to lead", "error", err)
	}
}
