package kvstate

import (
	"time"

	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Expires implements base.KeyExpirer. For a span, its cost follows the number of timers that are due.
func (m *Machine) Expires(keys base.Keys, at time.Time) bool {
	now := at.UnixNano()
	if keys.Single {
		record := m.Entries.Get(keys.Start)
		if record == Absent {
			return false
		}
		r := record.Meta()
		l, leased := m.Leases.Get(r.Lease)
		return r.Expires != 0 && r.Expires <= now || leased && l.Expires <= now
	}
	return m.isDueIn(Span{keys.Start, keys.End}, now)
}

func (m *Machine) isDueIn(span Span, now int64) (due bool) {
	m.deadlines.tree.Ascend(func(it indexed[int64]) bool {
		due = it.by <= now && span.Contains(it.key)
		return it.by <= now && !due
	})
	m.Leases.byDeadline.Ascend(func(l Lease) bool {
		if l.Expires <= now && !due {
			m.Leases.keys.tree.AscendGreaterOrEqual(indexed[uint64]{l.ID, span.Start}, func(first indexed[uint64]) bool {
				due = first.by == l.ID && span.Contains(first.key)
				return false
			})
		}
		return l.Expires <= now && !due
	})
	return due
}
