package catalog

import (
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// LocalIDs lists the structures in this node's copy of the catalog, in no order, and returns the copy's
// index: 0 if there is none. Unlike List it needs no quorum, and may be stale.
func (s *Service) LocalIDs() (structures []id.Structure, index uint64) {
	if !s.follows() {
		return nil, 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.machine.living)), s.machine.Index()
}
