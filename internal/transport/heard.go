package transport

import (
	"time"

	"github.com/copycat-replication/copycat/id"
)

// heardPings is how many ping intervals an answer counts for. A connection that is used rarely skips some pings.
const heardPings = 3

// Hears reports whether a node has answered within the last few ping intervals. Only connections that are in use
// are pinged, so false does not mean that the node is down.
func (t *Transport) Hears(node id.Node) bool {
	p := t.findPeer(node)
	return p != nil && p.heardSince(time.Now().Add(-heardPings*t.cfg.PingInterval-p.patience()))
}
