package catalog

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// LocalIDs lists the structures in this node's copy of the catalog, in no order, and returns the copy's
// index: 0 if there is none. Unlike List it needs no quorum, and may be stale.
func (s *Service) LocalIDs() (structures []id.Structure, index uint64) {
	labels, index := s.LocalLabels()
	for _, l := range labels {
		structures = append(structures, l.Structure)
	}
	return structures, index
}

// LocalLabels is LocalIDs with each structure's label.
func (s *Service) LocalLabels() (labels []Labeled, index uint64) {
	if !s.follower.follows() {
		return nil, 0
	}
	s.follower.mu.Lock()
	defer s.follower.mu.Unlock()
	for structure, rec := range s.follower.machine.living {
		labels = append(labels, Labeled{structure, rec.Incarnation.Birth, rec.Label})
	}
	return labels, s.follower.machine.Index()
}

// LocalIndex returns the index of this node's copy of the catalog.
func (s *Service) LocalIndex() uint64 {
	s.follower.mu.Lock()
	defer s.follower.mu.Unlock()
	return s.follower.machine.Index()
}

// LocalSnapshot returns this node's copy of the catalog for Machine.Restore, or nil if there is none.
func (s *Service) LocalSnapshot() ([]byte, error) {
	if !s.follower.follows() {
		return nil, nil
	}
	return s.follower.snapshot()
}

// LocalPreference returns the data center that all structures in this node's copy of the catalog prefer,
// not counting those that prefer none. It is empty if they disagree.
func (s *Service) LocalPreference() (name string) {
	s.follower.mu.Lock()
	defer s.follower.mu.Unlock()
	for _, rec := range s.follower.machine.living {
		switch preferred := placement.DataCenterKey(rec.Options.PreferredDataCenter); {
		case name == "":
			name = preferred
		case preferred != "" && preferred != name:
			return ""
		}
	}
	return name
}
