package catalog

import "github.com/copycat-replication/copycat/id"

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
