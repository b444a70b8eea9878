package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// A spare is a connection for messages that was dialed before anything needed it, so that the first message waits
// for no handshake. Until an outbox's writer takes it, it is no link of its peer, and nothing that happens to it
// has any effect: no backoff, no PeerDown, no search for a relay, no round-trip sample. A link that nothing needs
// therefore has the same route with and without spares.
//
// A spare is silent but for one ping in half of Config.IdleTimeout, which keeps the listener from closing it. If the
// answer is late, the spare is closed. TCP would retransmit that ping ever more rarely, and the first message after
// the outage would wait behind it.
type spare struct {
	cancel context.CancelFunc
	conn   *conn      // once its handshake is done; under the outbox's mu
	result chan *conn // gets the connection after cancel, or nil
}

// KeepConnected keeps the connections for messages to a node ready, from now until Config.IdleTimeout after the last
// call. It never blocks. It dials what is missing, directly and once, so call it again every few seconds.
// A failure is not reported, and changes nothing for Send.
func (t *Transport) KeepConnected(node id.Node) {
	p := t.findPeer(node) // this is no use of the peer, which would keep its relay
	if p == nil {
		var err error
		if p, err = t.locate(node); err != nil {
			return
		}
	}
	p.sparesUntil.Store(time.Now().Add(t.cfg.IdleTimeout).UnixNano())
	p.urgent.startSpare()
	p.ordinary.startSpare()
}

// wantsSpares reports whether KeepConnected was called lately, and the direct link is the peer's route.
func (p *peer) wantsSpares() bool {
	now, _ := p.path()
	return now == path{} && time.Now().UnixNano() < p.sparesUntil.Load()
}

// startSpare dials a spare if one is wanted, and the outbox has no connection.
func (o *outbox) startSpare() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.spare != nil || o.hasWriter.Load() || o.purpose == purposeBulk || !o.peer.wantsSpares() {
		return
	}
	ctx, cancel := context.WithCancel(o.peer.t.ctx)
	s := &spare{cancel: cancel, result: make(chan *conn, 1)}
	started := o.peer.t.spawn(func() {
		defer cancel()
		s.result <- o.runSpare(ctx, s)
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.spare == s {
			o.spare = nil
		}
	})
	if !started {
		cancel()
		return
	}
	o.spare = s
}

// runSpare dials a spare and holds it. It returns the connection if that still works when ctx ends.
func (o *outbox) runSpare(ctx context.Context, s *spare) *conn {
	p, t, began := o.peer, o.peer.t, time.Now()
	me, err := t.dialer(o.purpose)
	if err != nil {
		return nil
	}
	me.unwatched = true
	c, err := t.connectAs(ctx, me, p, direct, o.purpose)
	if err != nil {
		t.cfg.Logger.Debug("no spare connection", "node", p.node, "for", o.purpose, "error", err)
		return nil
	}
	c.traffic = &p.traffic
	o.mu.Lock()
	s.conn = c
	o.mu.Unlock()
	if p.holdSpare(ctx, c, p.patience()+time.Since(began)) && t.ctx.Err() == nil {
		return c
	}
	t.release(c.raw)
	return nil
}

// holdSpare reads from a spare, so that its end is noticed at once, and pings it. It reports whether the
// connection works when ctx ends. Whoever ends ctx must interrupt the read afterwards.
func (p *peer) holdSpare(ctx context.Context, c *conn, patience time.Duration) (works bool) {
	if c.pingSpare(patience) != nil { // it tells the listener what this connection is
		return false
	}
	for pinged := true; ; {
		wait := cmp.Or(p.keepAlive(), p.t.cfg.IdleTimeout/2)
		if pinged {
			wait = patience
		}
		err := c.SetReadDeadline(time.Now().Add(wait))
		if err == nil && ctx.Err() == nil {
			_, err = c.r.Peek(1)
		}
		silent := errors.Is(err, os.ErrDeadlineExceeded)
		switch {
		case err != nil && !silent:
			return false
		case ctx.Err() != nil:
			return true
		case !silent:
			if f, err := c.next(); err != nil || f.kind != framePong {
				return false
			}
			pinged = false
		case pinged || !p.wantsSpares():
			p.bye(c)
			return false
		default:
			if pinged = true; c.pingSpare(patience) != nil {
				return false
			}
		}
	}
}

// sparePing is the body of a spare's pings. A sender counts its own from 1, and ignores the answer to this one.
var sparePing [8]byte

func (c *conn) pingSpare(patience time.Duration) error {
	return c.write(appendFrame(nil, framePing, sparePing[:]), patience)
}

func isSparePing(f frame) bool { return f.kind == framePing && bytes.Equal(f.body, sparePing[:]) }

// takeSpare returns the outbox's spare, or nil. It ends a dial in flight, which could otherwise succeed after the
// caller's own, and replace that connection at the listener.
func (o *outbox) takeSpare() *conn {
	o.mu.Lock()
	s := o.spare
	if o.spare = nil; s == nil {
		o.mu.Unlock()
		return nil
	}
	s.cancel()
	if s.conn != nil {
		_ = s.conn.SetReadDeadline(time.Now()) // it fails only on a closed connection, whose read has ended
	}
	o.mu.Unlock()
	c := <-s.result
	if c == nil {
		return nil
	}
	now, _ := o.peer.path()
	if now != (path{}) || o.peer.outdated(c) || c.SetDeadline(time.Time{}) != nil {
		o.peer.bye(c)
		o.peer.t.release(c.raw)
		return nil
	}
	return c
}

// replaceIfDead dials beside a former spare whose first ping is not answered soon. A firewall may have forgotten the
// connection. If a whole handshake passes before the answer, the new connection replaces the spare. Silence alone
// closes nothing: after an outage the spare answers first, and delivers what was sent on it meanwhile.
func (p *peer) replaceIfDead(ctx context.Context, former *conn) {
	answered := func() bool { return former.live.heardSince(time.Time{}) }
	if pace.Sleep(ctx, p.t.cfg.PingInterval/4) != nil || answered() {
		return
	}
	began := time.Now()
	c, err := p.t.connectAside(ctx, p, direct, purposeFetch)
	if err != nil {
		return
	}
	if answered() {
		p.t.release(c.raw)
		return
	}
	p.keepBlank(blank{conn: c, dialed: began})
	closeQuietly(former.raw)
}
