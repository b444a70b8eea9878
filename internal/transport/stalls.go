package transport

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// Degraded is a link that answers, but works badly.
type Degraded struct {
	Peer id.Node
	// Cause says what is wrong, and what the transport does about it.
	Cause error
}

var (
	errLargeLost = errors.New("large packets are lost")
	errSuspended = fmt.Errorf("%w: %w on every path", ErrPeerDown, errLargeLost)
)

// Degraded lists the links that lose large packets, or for which Delays holds, ordered by peer.
func (t *Transport) Degraded() (all []Degraded) {
	for node, p := range *t.peers.Load() {
		if cause := p.degradation(); cause != nil {
			all = append(all, Degraded{node, cause})
		}
	}
	slices.SortFunc(all, func(a, b Degraded) int { return a.Peer.Compare(b.Peer) })
	return all
}

// Delays reports whether the link to a node loses many packets, or takes seconds to carry messages. The
// transport has no remedy for those.
func (t *Transport) Delays(node id.Node) bool {
	p := t.findPeer(node)
	return p != nil && p.delays.Load()
}

func (p *peer) degradation() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch p.route.remedy {
	case smallSegs:
		return fmt.Errorf("%w; its connections use small TCP segments", errLargeLost)
	case bypassed:
		return fmt.Errorf("%w; node %s relays its connections", errLargeLost, p.route.via)
	case suspended:
		return fmt.Errorf("%w on every path; the peer counts as down", errLargeLost)
	}
	return p.delayLocked()
}

// delayLocked returns why messages to the peer are late, or nil.
func (p *peer) delayLocked() error {
	if p.loss.lossy {
		return fmt.Errorf("packet loss: %.0f %% of the packets are sent again", p.loss.percent())
	}
	limit := p.t.cfg.StallTimeout / 2
	for l := range p.links {
		if l.c.live != nil && l.c.remote.purpose.carriesOrdinary() {
			if delay := l.c.live.delay(time.Now(), limit); delay >= limit {
				return fmt.Errorf("its connection is slow: messages take %s to arrive", delay.Round(time.Second))
			}
		}
	}
	return nil
}

// measureDelays updates what Delays reports.
func (p *peer) measureDelays(interval time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var urgent *conn
	for l := range p.links {
		if l.c.inbound == 0 && l.c.remote.purpose == purposeUrgent {
			urgent = l.c
		}
	}
	p.loss.sample(urgent, interval)
	p.delays.Store(p.delayLocked() != nil)
}

// watchStalls measures the links, and checks the paths to peers with a stalled connection, until Close. The
// connections cannot do that themselves, since their goroutines are blocked in a read or a write.
func (t *Transport) watchStalls() {
	const checksPerPing = 4
	for round := 0; pace.Sleep(t.ctx, max(t.cfg.PingInterval/checksPerPing, time.Millisecond)) == nil; round++ {
		for _, p := range *t.peers.Load() {
			if round%checksPerPing == 0 {
				p.measureDelays(t.cfg.PingInterval)
				p.bulk.sweep(time.Now())
			}
			if p.needsCheck() {
				p.checkPaths()
			}
		}
	}
}

// needsCheck reports whether a connection to the peer has stalled, or no path is known to carry large packets.
func (p *peer) needsCheck() bool {
	now, _ := p.path()
	return now.remedy == suspended || p.hasStalled(time.Now(), anyPurpose)
}

const anyPurpose purpose = 0

// stallLimit is how long a connection may bring nothing although something is due. It outlasts the pause
// between two receipts.
func (p *peer) stallLimit() time.Duration { return p.t.cfg.StallTimeout/4 + p.patience() }

// hasStalled reports whether a dialed connection or its handshake had stalled by the given time, and still has.
func (p *peer) hasStalled(by time.Time, use purpose) bool {
	before := by.Add(-p.stallLimit())
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, h := range p.handshakes {
		if (use == anyPurpose || use == h.purpose) && h.began.Before(before) {
			return true
		}
	}
	for l := range p.links {
		if (use == anyPurpose || use == l.c.remote.purpose) && l.c.waitsSince(before) {
			return true
		}
	}
	return false
}

// waitsSince reports whether a dialed connection has waited for bytes since before then.
func (c *conn) waitsSince(then time.Time) bool {
	if c.live != nil {
		return c.live.waitsSince(then)
	}
	began := c.reading.Load()
	return c.inbound == 0 && began != nil && began.Before(then)
}

// onlyHeartbeatsPass reports whether the peer is heard while nothing arrives on a connection for ordinary messages.
func (p *peer) onlyHeartbeatsPass() bool {
	now := time.Now()
	stalled := p.hasStalled(now.Add(-p.patience()), purposeMessages) || p.hasStalled(now.Add(-p.patience()), purposeBulk)
	return stalled && p.heardSince(now.Add(-p.t.cfg.PingInterval-p.patience()))
}

// closeStalled closes the connections for messages that had stalled by the given time.
func (p *peer) closeStalled(by time.Time) {
	before := by.Add(-p.stallLimit())
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		if l.c.remote.purpose.carriesMessages() && l.c.waitsSince(before) {
			closeQuietly(l.c.raw)
		}
	}
}

// handshake is one that this node has begun. With TLS it needs large packets too.
type handshake struct {
	purpose purpose
	began   time.Time
}

// beginHandshake has a handshake watched until end is called. p may be nil.
func (p *peer) beginHandshake(raw net.Conn, use purpose) (end func()) {
	if p == nil {
		return func() {}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handshakes[raw] = handshake{use, time.Now()}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.handshakes, raw)
	}
}
