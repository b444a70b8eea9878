package transport

import (
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
)

const (
	// distantRTT is the shortest round trip of a WAN link.
	distantRTT = 5 * time.Millisecond
	// distantSamples is how many round trips must be measured before a peer counts as distant.
	distantSamples = 4
)

// distance tells a WAN link from a busy LAN. Load only lengthens round trips, so one short sample makes a peer near.
// It stays near until the kernel, whose measurements no busy process delays, also finds the path long.
type distance struct {
	near    atomic.Bool
	samples atomic.Int64
}

func (d *distance) add(rtt time.Duration, c *conn) {
	if rtt < distantRTT {
		d.near.Store(true)
	} else if d.near.Load() {
		if s, _ := c.sample(); s.minRTT >= distantRTT {
			d.near.Store(false)
		}
	}
	d.samples.Add(1)
}

func (d *distance) reset() {
	d.samples.Store(0)
	d.near.Store(false)
}

func (d *distance) isDistant() bool { return d.samples.Load() >= distantSamples && !d.near.Load() }

// Distant reports whether several round trips to a node's current process were measured, and all on the present path
// took 5 ms or more.
func (t *Transport) Distant(node id.Node) bool {
	p := t.findPeer(node)
	return p != nil && p.distance.isDistant()
}
