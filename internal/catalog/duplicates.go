package catalog

import (
	"maps"
	"sync"

	"github.com/copycat-replication/copycat/id"
)

// duplicateGroups holds the local groups whose ID was created twice, after a catalog rollback or recovery.
type duplicateGroups struct {
	mu       sync.Mutex
	recorded map[id.Group]id.Incarnation // what the catalog has instead
}

// note adds a group if the catalog's record is of another creation.
func (d *duplicateGroups) note(g id.Group, rec Record) {
	if born := rec.Incarnation.Birth; born == 0 || born == g.Incarnation.Birth {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.recorded == nil {
		d.recorded = make(map[id.Group]id.Incarnation)
	}
	d.recorded[g] = rec.Incarnation
}

// retain drops the groups that the sweep no longer checks: those that are neither refused nor without a leader.
func (d *duplicateGroups) retain(st *sweepState) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.recorded, func(g id.Group, _ id.Incarnation) bool {
		_, refused := st.refused[g]
		_, leaderless := st.alone[g]
		return !refused && !leaderless
	})
}

// AllDuplicates is Duplicates, and also has the groups whose replica here has no leader.
func (s *Service) AllDuplicates() map[id.Group]id.Incarnation {
	s.sweeper.duplicates.mu.Lock()
	defer s.sweeper.duplicates.mu.Unlock()
	return maps.Clone(s.sweeper.duplicates.recorded)
}

// Duplicates maps groups that are led here to the different incarnation that the catalog records for their ID.
func (s *Service) Duplicates() map[id.Group]id.Incarnation {
	all := s.AllDuplicates()
	if len(all) == 0 {
		return nil
	}
	led := make(map[id.Group]id.Incarnation)
	for g := range s.cfg.Engine.Statuses() {
		if recorded, ok := all[g.Group]; ok && g.IsLeader && !g.Deleted {
			led[g.Group] = recorded
		}
	}
	return led
}
