package catalog

import (
	"maps"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// duplicateGroups holds the local groups whose ID was created twice, after a catalog rollback or recovery.
type duplicateGroups struct {
	mu       sync.Mutex
	recorded map[id.Group]id.Incarnation // what the catalog has instead
}

// note adds a group whose description the catalog refused, if the record is of another creation.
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

// retain drops the groups that are no longer refused.
func (d *duplicateGroups) retain(refused map[id.Group]time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.recorded, func(g id.Group, _ id.Incarnation) bool { _, ok := refused[g]; return !ok })
}

// Duplicates maps groups that are led here to the different incarnation that the catalog records for their ID.
func (s *Service) Duplicates() map[id.Group]id.Incarnation {
	s.sweeper.duplicates.mu.Lock()
	found := maps.Clone(s.sweeper.duplicates.recorded)
	s.sweeper.duplicates.mu.Unlock()
	if len(found) == 0 {
		return nil
	}
	for g := range s.cfg.Engine.Statuses() {
		if !g.IsLeader || g.Deleted { // only a leader checks again
			delete(found, g.Group)
		}
	}
	return found
}
