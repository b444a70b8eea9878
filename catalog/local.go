package catalog

import (
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// LocalIDs lists the structures in this node's copy of the catalog, in no order, and returns the copy's
// index: 0 if there is none. Unlike List it needs no quorum, and may be stale.
func (s *Service) LocalIDs() (structures []id.Structure, index uint64) {
	if !s.follower.follows() {
		return nil, 0
	}
	s.follower.mu.Lock()
	defer s.follower.mu.Unlock()
	return slices.Collect(maps.Keys(s.follower.machine.living)), s.follower.machine.Index()
}
