package raftgroup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

const (
	// exitPoll is the pause between two RPCs to a node, and between two looks at the groups that need this node.
	exitPoll = 50 * time.Millisecond
	// exitIdlePoll is the pause between two looks while no group needs this node.
	exitIdlePoll = time.Second
	// exitStepTimeout is how long a replica has to answer. Its step may hang with the disk.
	exitStepTimeout = time.Second
	// exitPatience is how long a shutdown holds back the moves that make a group depend on one data center. A script
	// that signals one host after another reaches the heirs within that time, and a node that reboots may be back.
	exitPatience = 10 * time.Second
)

// BeginExit makes this node answer that it shuts down. It precedes KeepQuorums, so of two nodes that stop at once,
// at most one is told that the other stays.
func (h *Host) BeginExit() { h.exiting.Store(true) }

// KeepQuorums precedes HandOver. It has the leaders move votes to nodes that stay, in each group that would lose its
// quorum with this node. It runs beside the caller's other work until ready is closed. It then returns as soon as no
// group needs this node, or limit has passed since the call. It returns the structures that lose their quorum with
// this node, whether or not their votes could have moved. If the whole cluster stops, that is expected, and it returns none.
func (h *Host) KeepQuorums(ready <-chan struct{}, limit time.Duration) (endangered []id.Structure) {
	if h.env.IsClient(h.env.Node) && !h.hasVote() {
		return nil
	}
	ctx, cancel := context.WithCancel(h.env.Ctx)
	defer cancel()
	began := h.env.Clock.Now()
	call := newRollCall(h, began.Add(min(exitPatience, limit/5*3))) // a short limit must leave time for the moves
	for {
		isReady := isClosed(ready) // before the look, which must be the last thing that the node does
		groups := h.registry.replicas()
		ask, changed := call.poll(ctx, groups)
		needs := h.askNeeds(ctx, groups, ask)
		call.setWaits(len(needs[replica.NeedMoves]) > 0)
		isPending := len(needs[replica.NeedMoves])+len(needs[replica.NeedAnswers]) > 0
		endangered = slices.Concat(needs[replica.NeedMoves], needs[replica.NeedAnswers], needs[replica.NeedInVain])
		switch waited := h.env.Clock.Now().Sub(began); {
		case ctx.Err() != nil:
			return endangered
		case isPending && (waited < limit || !isReady):
			h.awaitWithin(ctx, changed, exitPoll)
		case !isReady:
			h.awaitWithin(ctx, ready, exitIdlePoll)
		case !call.hasAllAnswers(ask) && waited < exitPoll:
			// A node that has not heard of this shutdown would take it for a crash. No quorum depends on that.
			h.awaitWithin(ctx, changed, exitPoll-waited)
		case call.isClusterStop():
			return nil
		default:
			return endangered
		}
	}
}

// hasVote reports whether this node votes in some group.
func (h *Host) hasVote() bool {
	return slices.ContainsFunc(h.registry.replicas(), func(g *replica.Replica) bool { return g.SharedStatus().Voter })
}

func (h *Host) awaitWithin(ctx context.Context, done <-chan struct{}, limit time.Duration) {
	ctx, cancel := h.env.Tasks.Within(ctx, limit)
	defer cancel()
	_ = h.env.Tasks.Await(ctx, done) // the caller looks again in any case
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// askNeeds sorts the structures by what they need. It steps no follower whose status shows a majority that stays.
func (h *Host) askNeeds(ctx context.Context, groups []*replica.Replica, ask replica.NeedsNode) map[replica.Need][]id.Structure {
	answers := make([]*sched.Promise[replica.Need], len(groups))
	for i, g := range groups {
		if st := g.SharedStatus(); st.IsLeader || mayNeedNode(st, ask) {
			answers[i] = replica.Begin(g, ask)
		}
	}
	ctx, cancel := h.env.Tasks.Within(ctx, exitStepTimeout)
	defer cancel()
	needs := make(map[replica.Need][]id.Structure)
	for i, answer := range answers {
		if answer == nil {
			continue
		}
		need, err := answer.Await(ctx, h.env.Tasks)
		st := groups[i].SharedStatus()
		if isLate := err != nil && ctx.Err() != nil; isLate && mayNeedNode(st, ask) {
			need = needOfLateReplica(st)
		}
		needs[need] = append(needs[need], st.Group.Structure)
	}
	return needs
}

// needOfLateReplica judges by its status a replica that has not answered in time, and may need this node.
func needOfLateReplica(st *api.GroupStatus) replica.Need {
	switch {
	case len(st.Voters) >= planner.FewVoters:
		return replica.NeedAnswers
	case st.Voter:
		return replica.NeedInVain
	}
	return replica.NeedNone
}

func mayNeedNode(st *api.GroupStatus, ask replica.NeedsNode) bool {
	away := slices.DeleteFunc(slices.Collect(maps.Values(st.Voters)), ask.Stays)
	majorityStays := majority.Is(len(st.Voters)-len(away), len(st.Voters))
	return st.Joint || !majorityStays
}
