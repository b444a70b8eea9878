package raftgroup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// handOverLimit bounds HandOver, whatever the number of groups and the state of the network.
	handOverLimit = 950 * time.Millisecond
	// growthLimit bounds AwaitGrowth.
	growthLimit = 5 * time.Second
	// handOverWindow is how many transfers are under way at a time, so that few groups are left to step when the time is over.
	handOverWindow = 512
	// handOverPoll is the pause between two looks at the transfers.
	handOverPoll = 10 * time.Millisecond
	// followRoundTrips is how long the node goes on voting and acknowledging after its last transfer. The new
	// leaders need that long to stream to their other followers.
	followRoundTrips = 4
)

// AwaitGrowth precedes HandOver. It gives the groups that this node leads a moment to get the voters that they are about
// to have, because they could not go on without this node before that. It moves and removes no vote.
// answering counts the other voting nodes that answer now, since gossip still lists those that have just stopped.
func (h *Host) AwaitGrowth(ctx context.Context, answering func(context.Context) int) {
	ctx, cancel := h.env.Tasks.Within(ctx, growthLimit)
	defer cancel()
	h.env.ForgetNodes() // a node may have joined since the last tick
	for _, g := range h.registry.replicas() {
		for mayGrow(g.SharedStatus()) {
			if grows, _ := replica.Ask(ctx, g, replica.IsGrowing{}); !grows {
				break
			}
			if answering(ctx) < planner.FewVoters-1 || h.env.Sleep(ctx, 5*handOverPoll) != nil {
				return
			}
		}
	}
}

func mayGrow(st *api.GroupStatus) bool {
	needsEveryVoter := len(st.Voters) < planner.FewVoters || st.Joint && len(st.Outgoing) < planner.FewVoters
	return st.IsLeader && needsEveryVoter && !st.Quiet
}

// HandOver prepares for Close. It transfers the leadership of each group that has a distant voter, which spares the
// others an election across the WAN. It returns within a second. From then on, this host does not seek to lead.
func (h *Host) HandOver() {
	ctx, cancel := h.env.Tasks.Within(h.env.Ctx, handOverLimit)
	defer cancel()
	led, peers, farthest := h.surveyForHandOver()
	if farthest == 0 {
		return // without a distant voter, an election is as fast
	}
	h.env.Stopping.Store(true)
	for _, node := range peers {
		h.env.SendNode(node, wire.KindPing, &grouppb.NodePing{Stopping: true})
	}
	h.env.Network.Flush()
	// Nodes that stop at the same moment hear of one another before any of them transfers a group.
	if len(led) == 0 || h.env.Sleep(ctx, farthest/2+handOverPoll) != nil {
		return
	}
	if !h.hasNearSuccessor(led[0]) { // the best of the distant voters may be the last to answer
		_ = h.env.Sleep(ctx, min(farthest/2, handOverLimit/6)) // the loop checks ctx
	}
	transferred := false
	for len(led) > 0 && ctx.Err() == nil {
		n := min(len(led), handOverWindow)
		pending := h.handOverBatch(ctx, led[:n])
		led = led[n-len(pending):]
		if copy(led, pending) > 0 { // they keep their place in the window
			transferred = true
			_ = h.env.Sleep(ctx, handOverPoll) // the loop checks ctx
		}
	}
	if transferred {
		_ = h.env.Sleep(ctx, followRoundTrips*farthest) // or until the limit
	}
}

// hasNearSuccessor reports whether a voter that is not distant has answered since this node began to stop.
func (h *Host) hasNearSuccessor(g *replica.Replica) bool {
	for _, node := range g.SharedStatus().Voters {
		if h.rt.Exits.HasAnswered(node) && !h.rt.Silence.IsDistant(node) {
			return true
		}
	}
	return false
}

// surveyForHandOver returns the groups with a distant voter that this node leads or campaigns for, those in use first.
// peers must hear that this node stops. farthest is the longest round trip to a distant voter, or 0 if there is none.
func (h *Host) surveyForHandOver() (led []*replica.Replica, peers []id.Node, farthest time.Duration) {
	var idle []*replica.Replica
	told := make(map[id.Node]bool)
	for _, g := range h.registry.replicas() {
		st, distant := g.SharedStatus(), false
		for _, node := range st.Voters {
			if st.Voter && node != h.env.Node && h.rt.Silence.IsDistant(node) {
				trip, _ := h.env.RTT(node)
				farthest, distant = max(farthest, trip), true
			}
			told[node] = told[node] || st.Voter
		}
		if mayLead := st.IsLeader || st.Role == api.RoleCandidate; !distant || !mayLead {
			continue
		}
		for _, node := range st.Learners {
			told[node] = true
		}
		if st.Quiet {
			idle = append(idle, g)
		} else {
			led = append(led, g)
		}
	}
	maps.DeleteFunc(told, func(node id.Node, tell bool) bool { return !tell || node == h.env.Node })
	return append(led, idle...), slices.SortedFunc(maps.Keys(told), id.Node.Compare), farthest
}

// handOverBatch has leaders begin or continue their transfers, and returns those that are not done.
func (h *Host) handOverBatch(ctx context.Context, batch []*replica.Replica) (pending []*replica.Replica) {
	answers := make([]*sched.Promise[bool], len(batch))
	for i, g := range batch {
		answers[i] = replica.Begin(g, replica.HandOver{})
	}
	for i, answer := range answers {
		if goesOn, err := answer.Await(ctx, h.env.Tasks); goesOn && err == nil {
			pending = append(pending, batch[i])
		}
	}
	return pending
}
