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
	GaugeLogEvents     = metrics.LogEvents
	GaugeLogBytes      = metrics.LogBytes
	GaugeConsumerLag   = metrics.ConsumerLag
	GaugeConsumerAge   = metrics.ConsumerAge
	GaugeConsumerLost  = metrics.ConsumerLost
)

// measured is a Machine with gauges. Gauges is called as by Replica.View.
type measured interface{ Gauges(report func(Gauge, int)) }

// Consumed is a Machine with gauges and named consumers. Its methods are called as by Replica.View.
type Consumed interface {
	// ConsumerGauges is Gauges for each consumer.
	ConsumerGauges(report func(g Gauge, consumer string, n int))
	// Backlog names a consumer that is so far behind that it may stop the writers, or is nil.
	Backlog() error
}

// startMeasuring adds the handle to its node's metrics and conditions, unless a wrapper hides the node.
func (h *handle) startMeasuring(cc copycat.CopyCat) {
	n, err := node.Of(cc)
	if _, has := h.machine.(measured); !has || err != nil {
		return
	}
	h.contents = n.Contents()
	h.contents.Add(h)
	if m, ok := h.machine.(Consumed); ok {
		h.endBacklog = n.Health().Backlogs.Add(*copycat.NamedID(h.name), func() (backlog error) {
			_ = h.View(func() { backlog = m.Backlog() }) // a stopped handle reports nothing
			return backlog
		})
	}
}

func (h *handle) stopMeasuring() {
	if h.contents != nil {
		h.contents.Remove(h)
	}
	if h.endBacklog != nil {
		h.endBacklog()
	}
}

// Measure implements metrics.Source.
func (h *handle) Measure(report func(g Gauge, consumer string, n int)) (name string) {
	_ = h.View(func() { // a stopped handle reports nothing
		h.machine.(measured).Gauges(func(g Gauge, n int) { report(g, "", n) })
		if m, ok := h.machine.(Consumed); ok {
			m.ConsumerGauges(report)
		}
	})
	return h.name
}
