package metrics

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/exposition"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// maxContents bounds the series of each metric about contents. The largest values are kept.
const maxContents = 1000

// Gauge is something that a ready-made structure counts.
type Gauge int

// The gauges.
const (
	Keys Gauge = iota
	QueueReady
	QueueDelayed
	QueueInFlight
	QueueDead
	QueueAge
	LockWaiters
	LogEvents
	LogBytes
	ConsumerLag
	ConsumerAge
	ConsumerLost
)

// Source is an open handle on a ready-made structure. It must be comparable.
type Source interface {
	// Measure reports the gauges of the local copy, and returns the structure's name. It must not wait for the network.
	// consumer is empty for a gauge of the whole structure.
	Measure(report func(g Gauge, consumer string, n int)) (name string)
}

// Contents lists a node's sources. It is safe for concurrent use.
type Contents struct {
	mu      sync.Mutex
	sources map[Source]struct{}
}

// Add lists a source until Remove.
func (c *Contents) Add(s Source) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sources == nil {
		c.sources = make(map[Source]struct{})
	}
	c.sources[s] = struct{}{}
}

// Remove undoes Add.
func (c *Contents) Remove(s Source) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.sources, s)
}

func (c *Contents) metrics() []metric {
	labels, ofConsumer := []string{"structure", "name"}, []string{"structure", "name", "consumer"}
	all := []metric{
		Keys:          {name: "structure_keys", help: "Keys of a map or shard that is open here.", labels: labels},
		QueueReady:    {name: "structure_queue_ready", help: "Items of a queue that wait for a consumer.", labels: labels},
		QueueDelayed:  {name: "structure_queue_delayed", help: "Items of a queue whose delay or backoff has not ended.", labels: labels},
		QueueInFlight: {name: "structure_queue_in_flight", help: "Items of a queue that consumers hold.", labels: labels},
		QueueDead:     {name: "structure_queue_dead_letters", help: "Items of a queue that have used up their attempts.", labels: labels},
		QueueAge:      {name: "structure_queue_oldest_age_seconds", help: "Lower bound of the age of the ready item that is next in a queue.", labels: labels},
		LockWaiters:   {name: "structure_lock_waiters", help: "Claims that wait for a lock, or for the locks of a set.", labels: labels},
		LogEvents:     {name: "structure_eventlog_events", help: "Events that an event log retains.", labels: labels},
		LogBytes:      {name: "structure_eventlog_bytes", help: "Size of an event log, as counted toward its MaxBytes.", labels: labels},
		ConsumerLag:   {name: "structure_consumer_lag_events", help: "Retained events that a consumer of an event log has not processed.", labels: ofConsumer},
		ConsumerAge:   {name: "structure_consumer_lag_seconds", help: "Age of the oldest retained event that a consumer has not processed.", labels: ofConsumer},
		ConsumerLost:  {name: "structure_consumer_lost_events", help: "Events that retention has dropped before a consumer processed them.", labels: ofConsumer},
	}
	c.mu.Lock()
	sources := slices.Collect(maps.Keys(c.sources))
	c.mu.Unlock()
	values := make([]map[subject]int, len(all)) // a structure may have several handles
	for i := range values {
		values[i] = make(map[subject]int)
	}
	for _, s := range sources {
		var own []reading
		name := s.Measure(func(g Gauge, consumer string, n int) { own = append(own, reading{g, consumer, n}) })
		for _, r := range own {
			key := subject{name, labelValue(r.consumer)}
			values[r.gauge][key] = max(values[r.gauge][key], r.value)
		}
	}
	for g, bySubject := range values {
		subjects := slices.SortedFunc(maps.Keys(bySubject), func(a, b subject) int {
			return cmp.Or(bySubject[b]-bySubject[a], cmp.Compare(a.name, b.name), cmp.Compare(a.consumer, b.consumer))
		})
		for _, s := range subjects[:min(len(subjects), maxContents)] {
			labels := []string{id.NamedStructure(s.name).String(), labelValue(s.name), s.consumer}
			all[g].series = append(all[g].series, exposition.Series{Labels: labels[:len(all[g].labels)], Value: float64(bySubject[s])})
		}
	}
	return all
}

// subject is what one series describes: a structure, or one of its consumers.
type subject struct{ name, consumer string }

type reading struct {
	gauge    Gauge
	consumer string
	value    int
}

// labelValue makes a user's bytes fit for a label.
func labelValue(s string) string { return strings.ToValidUTF8(s, "?") }

// nameMetrics let an alert on a structure show its name.
func nameMetrics(shown []*api.GroupStatus, s Sources) []metric {
	info := metric{name: "structure_info", help: "Always 1. The label name belongs to a structure with a subscription here.", labels: []string{"structure", "name"}}
	for _, g := range shown {
		structure := g.Group.Structure.String()
		info.series = append(info.series, exposition.Series{Labels: []string{structure, labelValue(s.NameOf(structure))}, Value: 1})
	}
	conditions := metric{name: "structure_conditions", help: "Always 1: a structure has this health condition here.", labels: []string{"structure", "name", "kind", "severity"}}
	listed := make(map[[4]string]bool) // conditions may differ only in their peer
	for _, c := range s.Conditions {
		labels := [4]string{c.Structure.String(), labelValue(c.StructureName), string(c.Kind), string(c.Severity)}
		if !c.Structure.IsZero() && !listed[labels] && len(listed) < maxContents { // the critical ones come first
			listed[labels] = true
			conditions.series = append(conditions.series, exposition.Series{Labels: labels[:], Value: 1})
		}
	}
	return []metric{info, conditions}
}
