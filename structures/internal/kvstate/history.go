package kvstate

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// The retention of a new map. It is stored with the map, so other defaults would not affect existing ones.
const (
	defaultHistoryEvents = 32_768
	defaultHistoryBytes  = 16 << 20
)

// NewRetention checks the limits that a user has chosen for a history.
func NewRetention(events, bytes int) (*kvpb.Retention, error) {
	if events <= 0 || bytes <= 0 {
		return nil, fmt.Errorf("%w: %d events and %d bytes must be positive", structures.ErrInvalid, events, bytes)
	}
	return &kvpb.Retention{Events: uint64(events), Bytes: uint64(bytes)}, nil
}

// EventType says how a key changed. The numbers are stored.
type EventType uint8

// The types of events.
const (
	EventPut EventType = iota + 1
	EventDelete
	EventExpire
)

// Event is one change of a key.
type Event struct {
	Kind          EventType
	bytes         uint32 // of the key and the values; set by History.add unless the caller knows it
	Revision      uint64
	Key           string
	Before, After Record
	order         *keyOrder // of its revision, if it is the event number orderFrom in it; set by History.add
}

func eventBytes(key, before, after string) uint32 { return uint32(len(key) + len(before) + len(after)) }

func (e *Event) size() uint64 { return uint64(e.bytes) }

// History holds the events of the latest revisions. It is replicated state, so a watch can resume on any
// node. Elements are never overwritten: watches and snapshots read a copy of the struct without a lock.
type History struct {
	Events              []Event
	Bytes               uint64
	MaxEvents, MaxBytes uint64
	Gaps                base.Gaps // the revisions of lost histories
	deleted             int64     // bytes of the entries that the events have removed
	dropped             uint64    // at most this many bytes of trimmed events are still pinned by the array

	// Local to this copy.
	Spill  *Spill
	added  uint64 // events
	newest revisionSize
}

func (h *History) add(e Event) {
	if len(h.Events) == cap(h.Events) {
		// append would add a quarter, and so copy a full history four times while it is replaced once.
		h.Events, h.dropped = append(make([]Event, 0, len(h.Events)*7/4+1), h.Events...), 0
	}
	if e.bytes == 0 {
		e.bytes = eventBytes(e.Key, e.Before.Value(), e.After.Value())
	}
	if h.measure(&e); h.newest.events == orderFrom {
		e.order = &keyOrder{}
	}
	h.Events = append(h.Events, e)
	h.Bytes += e.size()
	h.deleted += e.deleted()
}

func (h *History) dropOldest() {
	e := &h.Events[0]
	h.Bytes, h.dropped, h.deleted = h.Bytes-e.size(), h.dropped+e.size(), h.deleted-e.deleted()
	h.Events = h.Events[1:]
}

// Trim drops whole revisions until the limits hold, but keeps the newest.
func (h *History) Trim() {
	events, bytes := h.Events, h.Bytes
	for h.overLimits() {
		oldest := h.Events[0].Revision
		if oldest == h.Events[len(h.Events)-1].Revision {
			break
		}
		for h.Events[0].Revision == oldest {
			h.dropOldest()
		}
	}
	h.spill(events[:len(events)-len(h.Events)], bytes-h.Bytes)
	if h.dropped > h.Bytes {
		h.Events, h.dropped = slices.Clone(h.Events), 0
	}
}
