package transport

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

const (
	// maxRelayProbes is how many relays one search tries, unless the peer is busy (tasks.go).
	maxRelayProbes = 4
	// maxExtraTunnels bounds the tunnels that all searches of a node open at one relay, beyond the first of each.
	maxExtraTunnels = 4
)

// search is a race of handshakes through some relays against direct ones.
type search struct {
	peer  *peer
	began time.Time

	linked   chan struct{} // closed when a direct handshake has succeeded
	link     sync.Once     // closes linked
	results  chan id.Node  // the relay of each dial that has ended; direct: the dial has failed
	attempts int           // the number of dials through relays
	rejected atomic.Int64  // how many of them ended in a rejection, by the relay or the peer
	dials    sync.WaitGroup

	mu    sync.Mutex
	conns []*conn // blank, through any relay
}

// findRoute searches, and moves to the route that wins. The connections through a winning relay are kept, to replace
// those that the move breaks.
func (p *peer) findRoute(from path) {
	s := &search{peer: p, began: time.Now(), linked: make(chan struct{})}
	to := path{via: s.run()}
	if s.attempts > 0 && int(s.rejected.Load()) == s.attempts {
		p.onSearchRejected(s.began)
	}
	moves := to.via != from.via
	for _, c := range s.conns {
		if moves && c.via == to.via {
			p.keepBlank(blank{conn: c, on: to, dialed: s.began})
		} else {
			p.t.release(c.raw)
		}
	}
	if moves {
		p.switchTo(from, to)
	}
}

// run returns the winner, when all dials have ended.
func (s *search) run() id.Node {
	p, t := s.peer, s.peer.t
	relays := p.relays()
	p.mu.Lock()
	p.route.hasNoRelay = len(relays) == 0
	p.mu.Unlock()
	if len(relays) == 0 {
		return direct
	}
	defer s.dials.Wait()
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.DialTimeout+p.patience())
	defer cancel()
	_, current := p.path()
	s.dials.Go(func() { s.dialDirectly(ctx) })
	s.dials.Go(func() { s.dialAfterOutage(ctx, current) })
	wanted := 1
	if !p.isBusy() {
		wanted = max(p.countReplaceable(), 1)
	}
	// Only the most promising relay gets the extra tunnels. If the peer is down, all nodes search for it at once, in vain.
	extra, release := t.reserveTunnels(relays[0], wanted-1)
	defer release()
	s.results = make(chan id.Node, len(relays)+extra)
	s.dialThrough(ctx, relays[0])
	wide, narrow := context.WithCancel(ctx)
	defer narrow()
	for _, via := range relays[1:] {
		s.dialThrough(wide, via)
	}
	for range extra {
		s.dialThrough(wide, relays[0])
	}
	s.dials.Go(func() { // an overload shows only once the handshakes are late, and most of their work is still to come
		if pace.Sleep(wide, 2*p.patience()) == nil && p.isBusy() {
			narrow()
		}
	})
	return s.awaitWinner()
}

// reserveTunnels grants as many of the wanted extra tunnels as maxExtraTunnels allows, until release is called.
func (t *Transport) reserveTunnels(via id.Node, wanted int) (granted int, release func()) {
	relay, err := t.locate(via)
	if err != nil {
		return 0, func() {}
	}
	relay.mu.Lock()
	defer relay.mu.Unlock()
	granted = min(wanted, maxExtraTunnels-relay.extraTunnels)
	relay.extraTunnels += granted
	return granted, func() {
		relay.mu.Lock()
		defer relay.mu.Unlock()
		relay.extraTunnels -= granted
	}
}

// dialDirectly repeats direct handshakes until one succeeds. It uses small segments, because TLS's handshake does
// not pass an MTU black hole otherwise. Such a link is not down, and blackhole.go has a better remedy than a relay.
func (s *search) dialDirectly(ctx context.Context) {
	t := s.peer.t
	ctx = vnet.WithSmallSegments(ctx, true)
	for {
		if c, err := t.connectAside(ctx, s.peer, direct, purposeFetch); err == nil {
			t.release(c.raw)
			s.link.Do(func() { close(s.linked) })
			return
		}
		if pace.Sleep(ctx, t.cfg.PingInterval/10) != nil {
			return
		}
	}
}

// dialAfterOutage dials directly once more when the end of an outage cancels current (see redial). TCP may retry the
// first dial only seconds later, and a relay would then win on a link that works. The first dial goes on, because it
// may be nearly done.
func (s *search) dialAfterOutage(ctx, current context.Context) {
	select {
	case <-current.Done():
		s.dialDirectly(ctx)
	case <-ctx.Done():
	}
}

// dialThrough starts one dial through a relay.
func (s *search) dialThrough(ctx context.Context, via id.Node) {
	s.attempts++
	s.dials.Go(func() {
		c, err := s.peer.t.connectAside(ctx, s.peer, via, purposeFetch)
		if err != nil {
			if IsRejection(err) || errors.Is(err, errRelayRejection) {
				s.rejected.Add(1)
			}
			s.results <- direct
			return
		}
		s.mu.Lock()
		s.conns = append(s.conns, c)
		s.mu.Unlock()
		s.results <- via
	})
}

// awaitWinner returns the fastest relay if the direct link is still silent a little later, so a peer that was only
// paused or restarting keeps its route.
func (s *search) awaitWinner() id.Node {
	via := direct
	for i := 0; i < s.attempts && via == direct; i++ {
		select {
		case <-s.linked:
			return direct
		case via = <-s.results:
		}
	}
	if via == direct {
		return direct
	}
	select {
	case <-s.linked:
		return direct
	case <-time.After(max(s.peer.t.cfg.PingInterval, time.Since(s.began)) / 4):
		return via
	}
}

// countReplaceable counts the dialed connections that a change of route would break, and blank ones could replace.
func (p *peer) countReplaceable() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		if c := l.c; c.inbound == 0 && c.remote.purpose.assignable() {
			n++
		}
	}
	return n
}

// relays returns the first candidates that this node reaches directly, as far as it knows.
func (p *peer) relays() (some []id.Node) {
	limit := maxRelayProbes
	if p.isBusy() {
		limit = 1
	}
	for _, node := range p.t.cfg.Relays(p.node) {
		if relay := p.t.findPeer(node); relay != nil {
			if now, _ := relay.path(); now.via != direct || now.remedy == suspended {
				continue
			}
		}
		if some = append(some, node); len(some) == limit {
			break
		}
	}
	return some
}
