package raftgroup

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// stoppedInterval is how often a host asks what became of replicas that have
// stopped: their groups replace them after Config.ReplaceAfter.
const stoppedInterval = 30 * time.Second

// stoppedReplicas looks after the replicas whose own steps do nothing any more.
type stoppedReplicas struct {
	env      *hostenv.Env
	rt       *replica.Runtime
	registry *registry
	offline  *offlineReplicas

	askedAt   time.Time // Tick's: when it was last asked for them
	logFailed bool      // Tick's: the log's failure was told to all replicas
}

// tick asks for them now and then, and reports whether it has: one that was replaced is in the way of
// another on this node.
func (s *stoppedReplicas) tick() (asked bool) {
	now := s.env.Clock.Now()
	if s.askedAt.IsZero() {
		s.askedAt = now
	}
	if asked = now.Sub(s.askedAt) >= stoppedInterval; asked {
		s.askedAt = now
		s.askForStopped()
	}
	return asked
}

// tickFailedLog stops all replicas when the log store has failed. Those that
// write hear of it by themselves; one that rests would not, and its group would
// keep a voter that can acknowledge nothing. From then on the host answers no
// pings, so that the others wake the groups that rely on it.
func (s *stoppedReplicas) tickFailedLog() {
	if s.logFailed || !s.env.LogHasFailed() {
		return
	}
	s.logFailed = true
	groups := s.registry.replicas()
	err := fmt.Errorf("%w: %w", api.ErrGroupFailed, s.env.Log.Failure())
	for _, g := range groups {
		g.Post(replica.Stop{Cause: err})
	}
}

// askForStopped asks for the replicas whose own steps do not: they have
// stopped, or cannot start again yet, or wait for their snapshot.
func (s *stoppedReplicas) askForStopped() {
	for _, g := range s.registry.replicas() {
		if st := g.Status(); st.Failed || st.Role == api.RoleAwaitingSnapshot {
			members := hostenv.NodesOf(st.Voters)
			for _, n := range hostenv.NodesOf(g.Genesis().Members) {
				if !slices.Contains(members, n) {
					members = append(members, n)
				}
			}
			s.rt.CheckStopped(g, members)
		}
	}
	for _, g := range s.offline.restarting() {
		s.rt.CheckStopped(g, hostenv.NodesOf(g.Genesis().Members))
	}
}
