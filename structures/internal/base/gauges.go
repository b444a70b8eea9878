package base

import (
	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/observe/metrics"
)

// Gauge is something that a machine counts for the node's metrics.
type Gauge = metrics.Gauge

// The gauges.
const (
	GaugeKeys          = metrics.Keys
	GaugeQueueReady    = metrics.QueueReady
	GaugeQueueDelayed  = metrics.QueueDelayed
	GaugeQueueInFlight = metrics.QueueInFlight
	GaugeQueueDead     = metrics.QueueDead
	GaugeQueueAge      = metrics.QueueAge
	GaugeLockWaiters   = metrics.LockWaiters
)

// measured is a Machine with gauges. Gauges is called as by Replica.View.
type measured interface{ Gauges(report func(Gauge, int)) }

// startMeasuring adds the handle to its node's metrics, unless a wrapper hides the node.
func (h *handle) startMeasuring(cc copycat.CopyCat) {
	if _, has := h.machine.(measured); has {
		if n, err := node.Of(cc); err == nil {
			h.contents = n.Contents()
			h.contents.Add(h)
		}
	}
}

func (h *handle) stopMeasuring() {
	if h.contents != nil {
		h.contents.Remove(h)
	}
}

// Measure implements metrics.Source.
func (h *handle) Measure(report func(Gauge, int)) (name string) {
	_ = h.View(func() { h.machine.(measured).Gauges(report) }) // a stopped handle reports nothing
	return h.name
}
