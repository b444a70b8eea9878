package kv

import (
	"slices"
	"sort"
)

// The retention of a new map. It is stored with the map, so other defaults would not affect existing ones.
const (
	defaultHistoryEvents = 32_768
	defaultHistoryBytes  = 16 << 20
)

type event struct {
	kind          EventType
	revision      uint64
	key           string
	before, after *record
}

func (e *event) size() uint64 {
	n := len(e.key)
	if e.before != nil {
		n += len(e.before.value)
	}
	if e.after != nil {
		n += len(e.after.value)
	}
	return uint64(n)
}

// history holds the events of the latest revisions. It is replicated state, so a watch can resume on any
// node. Elements are never overwritten: watches and snapshots read a copy of the struct without a lock.
type history struct {
	events              []event
	bytes               uint64
	maxEvents, maxBytes uint64
	dropped             uint64 // at most this many bytes of trimmed events are still pinned by the array
}

func (h *history) add(e event) {
	if len(h.events) == cap(h.events) {
		h.dropped = 0
	}
	h.events = append(h.events, e)
	h.bytes += e.size()
}

// trim drops whole revisions until the limits hold, but keeps the newest.
func (h *history) trim() {
	for uint64(len(h.events)) > h.maxEvents || h.bytes > h.maxBytes {
		oldest := h.events[0].revision
		if oldest == h.events[len(h.events)-1].revision {
			break
		}
		for ; h.events[0].revision == oldest; h.events = h.events[1:] {
			size := h.events[0].size()
			h.bytes, h.dropped = h.bytes-size, h.dropped+size
		}
	}
	if h.dropped > h.bytes {
		h.events, h.dropped = slices.Clone(h.events), 0
	}
}

// since returns the events from a revision on.
func (h *history) since(revision uint64) ([]event, error) {
	if len(h.events) > 0 && revision < h.events[0].revision {
		return nil, &CompactedError{Revision: revision, Oldest: h.events[0].revision}
	}
	return h.events[sort.Search(len(h.events), func(i int) bool { return h.events[i].revision >= revision }):], nil
}
