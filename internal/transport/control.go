package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// A node that only dials out keeps a control connection open to each voting node (controlclient.go). It is the only
// kind of connection that both ends use: it carries the messages of the layer above in both directions, and the voting
// node's requests for connections (reverse.go).

// maxControlFrames bounds the frames that wait for one control connection.
const maxControlFrames = 512

// Control is one end of a control connection.
type Control struct {
	peer   *peer
	conn   *conn
	frames chan frame    // to be written
	done   chan struct{} // closed when the connection has ended
	pongs  chan struct{} // capacity 1: a ping was answered
	err    error         // of Receive
}

func newControl(p *peer, c *conn) *Control {
	c.readTimeout = p.t.cfg.StallTimeout
	return &Control{peer: p, conn: c, frames: make(chan frame, maxControlFrames), done: make(chan struct{}), pongs: make(chan struct{}, 1)}
}

// Peer returns the node at the other end.
func (k *Control) Peer() id.Node { return k.peer.node }

// Send queues a message, which nobody may change afterwards. It never blocks. Messages arrive in order, and none is
// lost unless the connection ends. A connection whose queue is full is closed.
func (k *Control) Send(message []byte) { k.send(frameControl, message) }

func (k *Control) send(kind byte, body []byte) {
	select {
	case k.frames <- frame{kind: kind, body: body}:
	default:
		closeQuietly(k.conn.raw)
	}
}

// Receive returns the next message, which belongs to the caller. An error ends the connection. Pings and tickets are
// served only during a call, so the one goroutine that calls Receive must not pause for long.
func (k *Control) Receive() ([]byte, error) {
	for k.err == nil {
		f, err := k.conn.next()
		switch {
		case err != nil:
			k.err = err
		case f.kind == frameControl:
			return f.body, nil
		case f.kind == framePing:
			k.send(framePong, f.body)
		case f.kind == framePong:
			k.measure(f.body)
			wakeup.Send(k.pongs)
		case f.kind == frameTicket && k.conn.inbound == 0:
			k.err = k.onTicket(f.body)
		case f.kind == frameTicket && len(f.body) == len(ticket{}): // the peer has failed to dial
			k.peer.redeem(ticket(f.body), nil)
		default:
			k.err = fmt.Errorf("%w: frame of type %d on a control connection", ErrMalformed, f.kind)
		}
	}
	return nil, k.err
}

// serve runs the connection until it fails, or Config.ServeControl returns.
func (k *Control) serve() error {
	var writer sync.WaitGroup
	writer.Go(k.write)
	k.peer.t.cfg.ServeControl(k)
	closeQuietly(k.conn.raw)
	close(k.done)
	writer.Wait()
	return k.err
}

func (k *Control) write() {
	for {
		select {
		case <-k.done:
			return
		case f := <-k.frames:
			if k.conn.write(appendFrame(nil, f.kind, f.body), k.peer.t.cfg.StallTimeout) != nil {
				closeQuietly(k.conn.raw)
				return
			}
		}
	}
}

// acceptControl runs the voting node's end.
func (p *peer) acceptControl(c *conn) error {
	if p.t.cfg.ServeControl == nil {
		return errors.New("this node serves no control connections")
	}
	// The peer has given up the connections that it made for this node, and its close may not have passed the router.
	p.closeLinks(func(other *conn) bool { return other.inbound == 0 })
	defer p.t.noteRouter(c.raw)()
	k := newControl(p, c)
	p.control.Store(k)
	defer p.control.CompareAndSwap(k, nil)
	// Dials in flight may go to an address that the peer has given up.
	if from, _ := p.path(); from.via != direct {
		p.switchTo(from, path{})
	}
	p.redial(time.Time{})
	return k.serve()
}

// noteRouter lifts the bound on the unfinished handshakes from the address of a control connection, until end is
// called. A whole fleet may share that address.
func (t *Transport) noteRouter(raw net.Conn) (end func()) {
	host := hostPart(raw.RemoteAddr())
	change := func(by int) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.halfOpen.countRouted(host, by)
	}
	change(1)
	return func() { change(-1) }
}

// probe returns the instance of the process at the other end if it answers a ping before ctx ends, and otherwise 0.
// Calls must not overlap.
func (k *Control) probe(ctx context.Context) uint64 {
	if len(k.pongs) > 0 { // a late answer to an earlier probe
		<-k.pongs
	}
	k.send(framePing, make([]byte, 8))
	select {
	case <-k.pongs:
		return k.conn.remote.instance
	case <-k.done:
	case <-ctx.Done():
	}
	return 0
}

func (p *peer) closeLinks(selected func(*conn) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		if selected(l.c) {
			closeQuietly(l.c.raw)
		}
	}
}
