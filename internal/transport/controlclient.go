package transport

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// The node that dials out pings its control connections, and replaces those that fail. A router that has lost one has
// most likely lost the other connections to that peer too, so they end with it.

// controlPings is how many pings an idle control connection carries within Config.StallTimeout.
const controlPings = 4

// KeepControl makes this node keep control connections to exactly these nodes. Each must have a Config.ServeControl,
// and so must this node. It never blocks.
func (t *Transport) KeepControl(nodes []id.Node) {
	t.controlsMu.Lock()
	defer t.controlsMu.Unlock()
	for node, cancel := range t.controls {
		if !slices.Contains(nodes, node) {
			cancel()
			delete(t.controls, node)
		}
	}
	for _, node := range nodes {
		if p, err := t.ensurePeer(node); err == nil && t.controls[node] == nil {
			ctx, cancel := context.WithCancel(t.ctx)
			t.controls[node] = cancel
			t.spawn(func() { p.keepControl(ctx) })
		}
	}
}

func (p *peer) keepControl(ctx context.Context) {
	for ctx.Err() == nil {
		if c, err := p.t.dial(ctx, p, purposeControl); err == nil {
			p.holdControl(ctx, c)
		} else {
			_ = pace.Sleep(ctx, p.t.cfg.PingInterval/10) // dial has its own backoff
		}
	}
}

// holdControl runs a dialed control connection until it fails, or wanted ends.
func (p *peer) holdControl(wanted context.Context, c *conn) {
	c.live = newLiveness(&p.t.cfg, time.Now())
	c.live.keepAlive = p.t.cfg.StallTimeout / controlPings
	l, k := p.attach(c), newControl(p, c)
	ctx, cancel := context.WithCancel(wanted)
	var watchers sync.WaitGroup
	pingNow := make(chan struct{}, 1)
	watchers.Go(func() { k.ping(ctx, pingNow) })
	watchers.Go(func() { k.replaceIfLost(ctx, pingNow) })
	err := k.serve()
	cancel()
	watchers.Wait()
	p.detach(l)
	p.ended(&p.dialBackoff, l.made, err)
	if now, _ := p.path(); wanted.Err() == nil && now.via == c.via { // a change of route has closed what it must
		p.closeLinks(func(*conn) bool { return true })
		p.t.pingOtherControls(p.node)
	}
}

// pingOtherControls checks at once whether the router has lost the control connections to the other nodes too.
func (t *Transport) pingOtherControls(lost id.Node) {
	t.controlsMu.Lock()
	defer t.controlsMu.Unlock()
	for node := range t.controls {
		if p := t.findPeer(node); p != nil && node != lost {
			wakeup.Send(p.suspected)
		}
	}
}

// ping closes the connection when ctx ends, or the peer stays silent.
func (k *Control) ping(ctx context.Context, pingNow <-chan struct{}) {
	defer closeQuietly(k.conn.raw)
	for live := k.conn.live; ; {
		now := time.Now()
		switch verdict, number := live.check(now, false); verdict {
		case giveUp:
			return
		case shutIdle:
			live.use(now)
		case sendPing:
			k.send(framePing, binary.LittleEndian.AppendUint64(nil, number))
		}
		select {
		case <-ctx.Done():
			return
		case <-pingNow:
			live.hurry(time.Now())
		case <-k.pongs:
		case <-time.After(k.peer.watch(live, now, live.wait(now, false))):
		}
	}
}

// measure takes the answer to a ping.
func (k *Control) measure(pong []byte) {
	if k.conn.live == nil || len(pong) != 8 {
		return
	}
	if rtt, ok := k.conn.live.pong(time.Now(), binary.LittleEndian.Uint64(pong)); ok {
		k.peer.measured(rtt, k.conn, purposeControl)
	}
}

// replaceIfLost pings whenever the peer is suspected, and dials beside a ping that is not answered soon. If a whole
// handshake passes before the answer, the router has lost the connection, and the new one replaces it. A busy peer
// answers the ping first, and the pause after each such needless handshake doubles.
func (k *Control) replaceIfLost(ctx context.Context, pingNow chan<- struct{}) {
	p, interval := k.peer, k.peer.t.cfg.PingInterval
	for needless := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-p.suspected:
		}
		asked := time.Now().Add(-time.Nanosecond) // the answer may come before the clock advances
		wakeup.Send(pingNow)
		if pace.Sleep(ctx, interval/4+time.Duration(p.rtt.Load())) != nil || k.conn.live.heardSince(asked) {
			needless = 0
			continue
		}
		began := time.Now()
		c, err := p.t.connectAside(ctx, p, k.conn.via, purposeFetch)
		if err == nil && !k.conn.live.heardSince(asked) {
			on, _ := p.path()
			p.keepBlank(blank{conn: c, on: path{k.conn.via, on.remedy}, dialed: began})
			closeQuietly(k.conn.raw)
			return
		}
		if err == nil {
			p.t.release(c.raw)
		}
		_ = pace.Sleep(ctx, interval<<min(needless, maxDoublings)) // the loop checks ctx
		needless++
	}
}

// keepAlive returns how long a connection to the peer may be silent, or 0 for any time. A router forgets idle
// connections, and TCP's keep-alives do not pass a proxy.
func (p *peer) keepAlive() time.Duration {
	if p.dialsOut() || p.t.hasNoAddress(p.t.cfg.Node) {
		return p.t.cfg.StallTimeout
	}
	return 0
}
