package raftgroup

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/clustertime"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// ClockSkew returns how far this node's time of day is ahead of the cluster's, and whether that is beyond
// the tolerance. Clocks are compared only once a structure uses log time.
func (h *Host) ClockSkew() (skew time.Duration, excessive bool) {
	skew = h.rt.Time.Skew()
	return skew, skew.Abs() > clustertime.Tolerance
}

// AdvanceLogTime adds d to the log time that this host gives out from now on. It is for tests.
func (h *Host) AdvanceLogTime(d time.Duration) { h.rt.Time.Advance(d) }

// LogTime estimates a structure's present log time without asking its leader, and reports whether the replica
// here knows a leader. Without a replica it returns this node's time of day.
func (h *Host) LogTime(ctx context.Context, s id.Structure) (now time.Time, hasLeader bool) {
	if g, here := h.registry.currentOf(s); here {
		if now, err := replica.Ask(ctx, g, replica.LogTime{}); err == nil {
			return now, !g.SharedStatus().Leaderless
		}
	}
	return h.env.Wall(), false
}
