package catalog

import (
	"time"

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

// endedLeases describes the sessions of a group that has just ended. It is nil if none had a TTL.
func (e *env) endedLeases(ttl time.Duration) *api.Leases {
	if ttl == 0 {
		return nil
	}
	return &api.Leases{Ended: e.cfg.Clock.Now(), TTL: ttl}
}
