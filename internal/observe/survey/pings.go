package survey

import (
	"maps"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// The time for which an answer to a ping counts doubles from minPingPause to maxPingPause.
const minPingPause, maxPingPause = surveyTimeout, 8 * surveyTimeout

// pings tells the peers that are slow to report from those that are down. With a single port each ping costs a
// handshake, which makes a busy peer slower still. So all surveys of a node share one ping for each peer, and a peer
// that answers pings but sends no report is pinged ever more rarely. The zero value is ready for use.
type pings struct {
	mu   sync.Mutex
	last map[id.Node]*ping
}

// ping is the last one to a peer. The mu of pings guards it until done is closed.
type ping struct {
	done     chan struct{}
	answered bool
	pause    time.Duration
	expires  time.Time // zero while it is in flight
}

// responds returns the result of the ping that is in flight or still counts, or else that of send.
func (ps *pings) responds(node id.Node, send func(id.Node) bool) bool {
	p, isNew := ps.join(node)
	if isNew {
		ps.finish(p, send(node))
	}
	<-p.done
	return p.answered
}

func (ps *pings) join(node id.Node) (_ *ping, isNew bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(ps.last, func(_ id.Node, p *ping) bool { return p.hasExpired(now.Add(-maxPingPause)) })
	next := &ping{done: make(chan struct{}), pause: minPingPause}
	switch last := ps.last[node]; {
	case last == nil:
	case !last.hasExpired(now):
		return last, false
	case last.answered:
		next.pause = min(2*last.pause, maxPingPause)
	}
	if ps.last == nil {
		ps.last = make(map[id.Node]*ping)
	}
	ps.last[node] = next
	return next, true
}

func (p *ping) hasExpired(by time.Time) bool { return !p.expires.IsZero() && !by.Before(p.expires) }

// finish records a result. Silence expires at once, because the peer may be back at any time.
func (ps *pings) finish(p *ping, answered bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p.answered, p.expires = answered, time.Now()
	if answered {
		p.expires = p.expires.Add(p.pause)
	}
	close(p.done)
}

// forget has the next survey ping a peer anew, because that peer is no longer just slow.
func (ps *pings) forget(node id.Node) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.last, node)
}
