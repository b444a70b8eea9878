package raftgroup

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// stoppedInterval is how often a host asks what became of replicas that have
// stopped: their groups replace them after Config.ReplaceAfter.
const stoppedInterval = 30 * time.Second

// tickStopped asks, now and then, for the replicas that have stopped: one that was
// replaced is in the way of another on this node. And it looks after the
// subscriptions that wait for a replica.
func (h *Host) tickStopped() {
	now := h.env.Clock.Now()
	if h.askedStopped.IsZero() {
		h.askedStopped = now
	}
	if now.Sub(h.askedStopped) >= stoppedInterval {
		h.askedStopped = now
		h.askForStopped()
		h.subscribers.serveWaiting()
	}
}

// tickFailedLog stops all replicas when the log store has failed. Those that
// write hear of it by themselves; one that rests would not, and its group would
// keep a voter that can acknowledge nothing. From then on the host answers no
// pings, so that the others wake the groups that rely on it.
func (h *Host) tickFailedLog() {
	if h.logFailed || !h.env.LogHasFailed() {
		return
	}
	h.logFailed = true
	groups := h.registry.replicas()
	err := fmt.Errorf("%w: %w", ErrGroupFailed, h.env.Log.Failure())
	for _, g := range groups {
		g.Post(replica.Stop{Cause: err})
	}
}

// askForStopped asks for the replicas whose own steps do not: they have
// stopped, or cannot start again yet, or wait for their snapshot.
func (h *Host) askForStopped() {
	for _, g := range h.registry.replicas() {
		if st := g.Status(); st.Failed || st.Role == RoleAwaitingSnapshot {
			members := hostenv.NodesOf(st.Voters)
			for _, n := range hostenv.NodesOf(g.Genesis().Members) {
				if !slices.Contains(members, n) {
					members = append(members, n)
				}
			}
			h.rt.CheckStopped(g, members)
		}
	}
	for _, g := range h.offline.restarting() {
		h.rt.CheckStopped(g, hostenv.NodesOf(g.Genesis().Members))
	}
}
