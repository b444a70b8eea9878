package metrics

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/exposition"
	"github.com/copycat-replication/copycat/internal/placement"
)

// A node labels the first maxDataCenterLabels data centers that it sees by name, and the rest together.
const (
	maxDataCenterLabels = 32
	otherDataCenters    = "OTHER" // names are in lower case
)

// peerMeter is what the transport measures of each peer.
type peerMeter interface {
	TakeTraffic(id.Node) (sent, received uint64)
	RTT(id.Node) (time.Duration, bool)
}

// dataCenterTraffic sums up the peers' traffic at each scrape, so that a total never falls when a node
// moves or is forgotten.
type dataCenterTraffic struct {
	mu             sync.Mutex
	sent, received map[string]float64 // by label
}

func (d *dataCenterTraffic) metrics(nodes []gossip.Node, meter peerMeter) []metric {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.sent == nil {
		d.sent, d.received = make(map[string]float64), make(map[string]float64)
	}
	alive, rtt, measured := make(map[string]float64), make(map[string]float64), make(map[string]float64)
	for _, node := range nodes {
		label := strings.ToValidUTF8(placement.DataCenterKey(node.DataCenter), "?")
		if _, known := d.sent[label]; !known && len(d.sent) >= maxDataCenterLabels {
			label = otherDataCenters
		}
		sent, received := meter.TakeTraffic(node.ID)
		d.sent[label] += float64(sent)
		d.received[label] += float64(received)
		if !node.Left && !node.NonVoting {
			alive[label] += one(node.Alive)
		}
		if trip, ok := meter.RTT(node.ID); ok && node.Alive {
			measured[label]++
			rtt[label] += (trip.Seconds() - rtt[label]) / measured[label]
		}
	}
	labels := []string{"peer_dc"}
	return []metric{
		{name: "dc_sent_bytes_total", help: "Bytes sent to the nodes of a data center: messages, RPCs and snapshots, after compression.", labels: labels, series: seriesOf(d.sent)},
		{name: "dc_received_bytes_total", help: "Bytes received from the nodes of a data center, before decompression.", labels: labels, series: seriesOf(d.received)},
		{name: "dc_round_trip_seconds", help: "Mean smoothed round-trip time to the live nodes of a data center.", labels: labels, series: seriesOf(rtt)},
		{name: "dc_nodes_alive", help: "Live nodes of a data center that can vote.", labels: labels, series: seriesOf(alive)},
	}
}

// seriesOf lists the values of a metric with one label.
func seriesOf(values map[string]float64) (series []exposition.Series) {
	for _, label := range slices.Sorted(maps.Keys(values)) {
		series = append(series, exposition.Series{Labels: []string{label}, Value: values[label]})
	}
	return series
}
