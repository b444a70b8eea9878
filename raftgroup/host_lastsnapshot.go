package raftgroup

import (
	"context"
	"slices"

	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// FinishSnapshots precedes Close. Until ctx ends, it lets the subscribers here produce the snapshots that are due and
// that no other node can produce. It gives up on a subscriber that stalls for a second.
func (h *Host) FinishSnapshots(ctx context.Context) {
	type group struct {
		*replica.Replica
		last replica.LastSnapshot
	}
	var pending []*group
	for _, g := range h.registry.replicas() {
		if st := g.SharedStatus(); st.Subscriptions > 0 && !st.Quiet {
			pending = append(pending, &group{Replica: g})
		}
	}
	for {
		round, cancel := h.env.Tasks.Within(ctx, exitStepTimeout)
		pending = slices.DeleteFunc(pending, func(g *group) bool {
			isPending, _ := replica.Ask(round, g.Replica, &g.last) // a replica that does not answer makes no snapshot
			return !isPending
		})
		cancel()
		if len(pending) == 0 || h.env.Sleep(ctx, handOverPoll) != nil {
			return
		}
	}
}
