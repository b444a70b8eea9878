package clusterstatus

import (
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

const (
	// maxEvents bounds the events in a History and in a Cluster.
	maxEvents = 100
	// burst is the time within which similar events count as one.
	burst = 5 * time.Second
)

// Event is something that happened to a node, or to Count structures of which Structure was the first.
type Event struct {
	At            time.Time `json:"at"`
	Kind          string    `json:"kind"`
	Node          string    `json:"node,omitempty"`
	NodeName      string    `json:"node_name,omitempty"`
	ByNode        string    `json:"by_node,omitempty"`
	ByNodeName    string    `json:"by_node_name,omitempty"`
	Structure     string    `json:"structure,omitempty"` // an ID, or "catalog"
	StructureName string    `json:"structure_name,omitempty"`
	Count         int       `json:"count"`
	// SeenBy is the only node that has found Node down, or reachable again. That node may itself have been cut off.
	SeenBy string `json:"seen_by,omitempty"`
}

func (e *Event) resembles(o *Event) bool {
	return e.Kind == o.Kind && e.Node == o.Node && e.ByNode == o.ByNode && e.At.Sub(o.At).Abs() < burst
}

// History is a ring of a node's latest events. The zero value is empty and safe for concurrent use.
type History struct {
	mu    sync.Mutex
	ring  [maxEvents]Event
	added int

	// These are for Observe.
	self    id.Node
	began   time.Time
	leaders map[id.Structure]id.Node // the last known ones of the replicas here
}

// Add records an event. A burst takes one slot, so that thousands of elections do not displace their cause.
func (h *History) Add(e Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.addLocked(e)
}

func (h *History) addLocked(e Event) {
	for i := h.added - 1; e.Structure != "" && i >= max(h.added-maxEvents, 0); i-- {
		if earlier := &h.ring[i%maxEvents]; earlier.resembles(&e) {
			earlier.Count++
			return
		}
	}
	e.Count = 1
	h.ring[h.added%maxEvents] = e
	h.added++
}

// AddPromotion records that a promotion of a node's data center, requested through that node, has just been completed.
func (h *History) AddPromotion(node string) {
	h.Add(Event{At: time.Now(), Kind: "site promoted", Node: node})
}

// Events returns a copy of the events, oldest first.
func (h *History) Events() []Event {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.added % maxEvents
	return slices.Concat(h.ring[next:min(h.added, maxEvents)], h.ring[:next])
}
