package kvstate

import (
	"slices"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// keepDeleted is how many bytes of deleted entries an idle history keeps after a purge.
const keepDeleted = 1 << 20

func entrySize(key, value string) int64 { return int64(len(key) + len(value) + base.RecordOverhead) }

// deleted returns the bytes of the entry that the event has removed, if any.
func (e *Event) deleted() int64 {
	if e.Before == Absent || e.After != Absent {
		return 0
	}
	return entrySize(e.Key, e.Before.Value())
}

// Size estimates the snapshot.
func (m *Machine) Size() int64 {
	records := 2*(len(m.History.Events)+m.Fences.tree.Len()) + m.Leases.byID.Len()
	return m.bytes + int64(m.History.Bytes) + base.RecordOverhead*int64(records)
}

// overLimits is true after Trim only if the newest revision alone exceeds the limits.
func (h *History) overLimits() bool {
	return uint64(len(h.Events)) > h.MaxEvents || h.Bytes > h.MaxBytes
}

// Surplus implements base.Trimmer. A history has a surplus if it exceeds its limits. Under the default limits
// it also has one after a purge: when it holds more deleted data than the map holds live data.
func (m *Machine) Surplus() uint64 {
	h := &m.History
	defaults := h.MaxEvents == defaultHistoryEvents && h.MaxBytes == defaultHistoryBytes
	if h.overLimits() && h.Bytes+base.RecordOverhead*uint64(len(h.Events)) > keepDeleted || defaults && h.deleted > max(m.bytes, keepDeleted) {
		return m.Revision
	}
	return 0
}

// SurplusEnd returns the last revision of the surplus.
func (m *Machine) SurplusEnd() (revision uint64) {
	h := &m.History
	if h.overLimits() {
		return m.Revision
	}
	for i, left := 0, h.deleted; left > keepDeleted; i++ {
		revision, left = h.Events[i].Revision, left-h.Events[i].deleted()
	}
	return revision
}

// TrimCommand implements base.Trimmer.
func (m *Machine) TrimCommand() base.Message { return &kvpb.Command{TrimThrough: m.SurplusEnd()} }

// TrimThrough drops the events up to and including a revision. The spill keeps them for trimGrace.
func (h *History) TrimThrough(revision uint64) {
	events, bytes := h.Events, h.Bytes
	for len(h.Events) > 0 && h.Events[0].Revision <= revision {
		h.dropOldest()
	}
	h.spillBriefly(events[:len(events)-len(h.Events)], bytes-h.Bytes)
	h.Events, h.dropped = slices.Clone(h.Events), 0
	if len(h.Events) == 0 {
		h.Events = nil // a clone of nothing still points into the array
	}
}
