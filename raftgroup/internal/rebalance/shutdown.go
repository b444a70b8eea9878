package rebalance

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// RescuePlan returns what the leader's planner would decide a rescue by, as far as any member can tell.
func (b *Rebalancer) RescuePlan(v View) *planner.View {
	g := &pass{View: v}
	plan := b.view(g)
	for r, node := range g.State.Members {
		live := slices.ContainsFunc(g.Nodes, func(n planner.Node) bool { return n.ID == node })
		isRemoved := g.Config.Removed != nil && g.Config.Removed(node)
		if !live && (isRemoved || g.Config.SkipsReplaceAfter(node, g.State)) {
			lazymap.Put(&plan.Lost, r, true) // so its new disk is not held back
		}
	}
	return plan
}

// SuccessorAtShutdown picks the voter that should lead while this node restarts: one in this data center, or else the
// planner's choice. It returns 0 if none has the log and has answered yet.
// possible is false if the voters that stay are no majority.
func (b *Rebalancer) SuccessorAtShutdown(v View, isAway, hasAnswered func(id.Node) bool) (_ id.Replica, possible bool) {
	g := &pass{View: v}
	staying := slices.DeleteFunc(b.workingVoters(g), func(s voterSite) bool { return s.replica == g.Self || isAway(g.State.Members[s.replica]) })
	if !majority.Is(len(staying), len(g.State.Conf.GetVoters())) {
		return 0, false
	}
	plan := b.view(g)
	for _, pr := range g.Progress { // Raft clears Active once in each election timeout, and there is no time to wait
		plan.CaughtUp[pr.Replica] = b.hasCaughtUp(g.Now, &pr) && hasAnswered(g.State.Members[pr.Replica])
	}
	b.lag.passOverSlow(g, plan)
	var neighbors, all []id.Replica
	for _, s := range staying {
		if all = append(all, s.replica); s.site == g.Centers[g.Config.Node] {
			neighbors = append(neighbors, s.replica)
		}
	}
	if r := plan.Successor(neighbors); r != 0 {
		return r, true
	}
	return plan.Successor(all), true
}
