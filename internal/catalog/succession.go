package catalog

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// succession describes the history that a structure created after r replaces, or is nil if there is none.
// A catalog whose index has passed recoveryGap was recovered or restored, and may have lost any name.
func (r Record) succession(index uint64) *api.Succession {
	if r.Deleted == 0 && r.Follows == 0 && index < recoveryGap {
		return nil
	}
	return &api.Succession{Leases: r.Leases}
}

// leaseReporter is an Engine that tells which leases outlast a deletion, as *raftgroup.Host does.
type leaseReporter interface {
	EndGroupLeases(ctx context.Context, s id.Structure, birth uint64, hints ...id.Node) (time.Duration, error)
}

// endGroup commits the end of a record's group, and returns the longest TTL of its sessions.
func (e *env) endGroup(ctx context.Context, rec Record) (time.Duration, error) {
	if e, ok := e.cfg.Engine.(leaseReporter); ok {
		return e.EndGroupLeases(ctx, rec.Structure, rec.Incarnation.Birth, rec.Nodes()...)
	}
	return 0, e.cfg.Engine.EndGroup(ctx, rec.Structure, rec.Incarnation.Birth, rec.Nodes()...)
}

// endedLeases describes the sessions of a group that has just ended. It is nil if none had a TTL.
func (e *env) endedLeases(ttl time.Duration) *api.Leases {
	if ttl == 0 {
		return nil
	}
	return &api.Leases{Ended: e.cfg.Clock.Now(), TTL: ttl}
}
