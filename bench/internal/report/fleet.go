package report

import (
	"fmt"
	"time"
)

// Fleet is what the nodes of a cluster with so many NonVoting pods cost.
type Fleet struct {
	Pods    int       `json:"pods"`
	Pod     FleetNode `json:"pod"`
	Storage FleetNode `json:"storage_node"`
}

// FleetNode has the figures of one kind of node. All but Join and Leave are those of an idle cluster.
type FleetNode struct {
	Sockets float64       `json:"sockets"`
	Dials   float64       `json:"dials_per_minute"`
	Sent    float64       `json:"sent_bytes_per_second"`
	CPU     float64       `json:"cpu_percent_of_core"`
	Memory  float64       `json:"anonymous_bytes"`
	Join    time.Duration `json:"join_ns"`
	Leave   time.Duration `json:"leave_ns"`
}

// fleetMetrics has each figure for each size of fleet in the first run, for a pod and then for a storage node.
func (c *Case) fleetMetrics() (out []Metric) {
	if len(c.Contenders) == 0 || len(c.Contenders[0].Runs) == 0 {
		return nil
	}
	kinds := []struct {
		name string
		of   func(Fleet) FleetNode
	}{
		{"pod", func(f Fleet) FleetNode { return f.Pod }},
		{"storage node", func(f Fleet) FleetNode { return f.Storage }},
	}
	figures := []struct {
		name string
		of   func(FleetNode) float64
		show func(float64) string
	}{
		{"sockets", func(n FleetNode) float64 { return n.Sockets }, thousands},
		{"dials a minute", func(n FleetNode) float64 { return n.Dials }, digits},
		{"sent, kB/s", func(n FleetNode) float64 { return n.Sent / 1000 }, digits},
		{"CPU, % of a core", func(n FleetNode) float64 { return n.CPU }, digits},
		{"anonymous memory", func(n FleetNode) float64 { return n.Memory }, sampledSize},
		{"join", func(n FleetNode) float64 { return micros(n.Join) }, span},
		{"leave", func(n FleetNode) float64 { return micros(n.Leave) }, span},
	}
	for _, kind := range kinds {
		for _, figure := range figures {
			for i, fleet := range c.Contenders[0].Runs[0].Fleets {
				name := fmt.Sprintf("%s: %s, %s", kind.name, figure.name, plural(fleet.Pods, "pod"))
				out = append(out, Metric{name, name, func(r *Result) float64 { return figure.of(kind.of(r.Fleets[i])) }, figure.show, -1})
			}
		}
	}
	return out
}
