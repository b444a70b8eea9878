package transport

import (
	"sync/atomic"

	"github.com/copycat-replication/copycat/id"
)

// traffic counts the bytes on a peer's connections. A nil one counts nothing.
type traffic struct{ sent, received atomic.Uint64 }

func (t *traffic) addSent(n int) {
	if t != nil && n > 0 {
		t.sent.Add(uint64(n))
	}
}

func (t *traffic) addReceived(n int) {
	if t != nil && n > 0 {
		t.received.Add(uint64(n))
	}
}

// TakeTraffic returns the bytes exchanged with a node since the last call for it: messages, RPCs and
// snapshots, after compression and without handshakes and TLS overhead.
func (t *Transport) TakeTraffic(node id.Node) (sent, received uint64) {
	p := t.findPeer(node)
	if p == nil {
		return 0, 0
	}
	return p.traffic.sent.Swap(0), p.traffic.received.Swap(0)
}
