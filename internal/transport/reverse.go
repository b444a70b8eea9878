package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/boolean"
)

// A node that only dials out is never dialed. A voting node sends a ticket and a purpose on the control connection
// instead. The node dials, completes TLS and the handshake as always, and returns the ticket. The two ends then swap
// roles, so each purpose still has a socket of its own. Other nodes use a voting node as a relay.

// maxTickets bounds the reverse connections that are being made between two nodes, at each end.
const maxTickets = 128

// ticket is random, and is valid for one connection from the node to which it was sent.
type ticket [16]byte

var (
	errNoControl  = errors.New("the node only dials out, and is not connected")
	errDialFailed = errors.New("the node only dials out, and has failed to make the connection that it was asked for")
)

// hasNoAddress reports whether Config.Resolve says that a node only dials out.
func (t *Transport) hasNoAddress(node id.Node) bool {
	address, known := t.cfg.Resolve(node)
	return known && address == ""
}

// dialsOut does not wait for Config.Resolve to learn of a peer that has opened a control connection.
func (p *peer) dialsOut() bool { return p.control.Load() != nil || p.t.hasNoAddress(p.node) }

// connectInReverse connects to a peer that only dials out.
func (t *Transport) connectInReverse(ctx context.Context, me *identity, p *peer, use purpose) (*conn, error) {
	if !me.secured {
		return p.requestConn(ctx, use)
	}
	raw, err := t.reachForHandshake(ctx, p) // the peer would dial with its own choice of credentials
	if err != nil {
		return nil, err
	}
	return t.shakeHands(ctx, me, raw, "", p.node, use)
}

// connectByGateway tries the gateways in turn: first those that answer, and among them the nearest.
func (t *Transport) connectByGateway(ctx context.Context, me *identity, p *peer, gateways []id.Node, use purpose) (c *conn, err error) {
	slices.SortStableFunc(gateways, func(a, b id.Node) int {
		toA, _ := t.RTT(a)
		toB, _ := t.RTT(b)
		return cmp.Or(boolean.Compare(t.Hears(b), t.Hears(a)), cmp.Compare(toA, toB))
	})
	for _, via := range gateways[:min(len(gateways), maxRelayProbes)] {
		if c, err = t.connectThrough(ctx, me, via, p.node, use); err == nil {
			c.via = direct // the peer has no other route
			break
		}
	}
	return c, err
}

// reachForHandshake returns a connection on which the peer expects a handshake. The caller must track it.
func (t *Transport) reachForHandshake(ctx context.Context, p *peer) (net.Conn, error) {
	if !p.dialsOut() {
		raw, _, _, err := t.reach(ctx, p)
		return raw, err
	}
	c, err := p.requestConn(ctx, purposeRelay)
	if err != nil {
		return nil, err
	}
	t.untrack(c.raw)
	return tunnel{c}, nil
}

// requestConn sends a ticket, and waits for the connection that returns it.
func (p *peer) requestConn(ctx context.Context, use purpose) (*conn, error) {
	t, k := p.t, p.control.Load()
	if k == nil {
		return nil, errNoControl
	}
	var sent ticket
	if err := t.readRandom(sent[:]); err != nil {
		return nil, err
	}
	answer, err := p.issue(sent)
	if err != nil {
		return nil, err
	}
	defer p.revoke(sent, answer)
	k.send(frameTicket, append(sent[:], byte(use)))
	select {
	case c := <-answer:
		if c == nil {
			return nil, errDialFailed
		}
		c.remote.purpose = use
		return c, nil
	case <-k.done:
		return nil, errNoControl
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(t.cfg.HandshakeTimeout):
		return nil, fmt.Errorf("%w: the node only dials out, and has not made the connection that it was asked for", ErrStalled)
	}
}

// issue makes a ticket valid. The channel gets its connection, or nil if the peer has failed to dial.
func (p *peer) issue(issued ticket) (<-chan *conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.tickets) >= maxTickets {
		return nil, fmt.Errorf("%w: %d connections are requested already", ErrBusy, len(p.tickets))
	}
	answer := make(chan *conn, 1)
	p.tickets[issued] = answer
	return answer, nil
}

// redeem hands over the connection of a ticket, and reports whether the ticket was valid.
func (p *peer) redeem(returned ticket, c *conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	answer, valid := p.tickets[returned]
	if valid {
		delete(p.tickets, returned)
		answer <- c
	}
	return valid
}

// revoke ends a ticket, and releases its connection if nobody has taken that.
func (p *peer) revoke(issued ticket, answer <-chan *conn) {
	p.mu.Lock()
	delete(p.tickets, issued)
	p.mu.Unlock()
	select {
	case c := <-answer:
		if c != nil {
			p.t.release(c.raw)
		}
	default:
	}
}

// acceptReverse reads the ticket of a connection, and releases the connection unless the ticket is valid.
func (t *Transport) acceptReverse(c *conn) {
	c.readTimeout = t.cfg.HandshakeTimeout
	f, err := c.next()
	c.readTimeout = 0
	hasTicket := err == nil && f.kind == frameTicket && len(f.body) == len(ticket{}) && c.SetReadDeadline(time.Time{}) == nil
	if p := t.findPeer(c.remote.node); !hasTicket || p == nil || !p.redeem(ticket(f.body), c) {
		t.counters.refused.Add(1)
		t.release(c.raw)
	}
}

// onTicket dials the connection that a ticket asks for, and serves it as an inbound one. If the dial fails, the
// ticket goes back on the control connection, so that the voting node backs off as after a dial of its own. onTicket does
// not block.
func (k *Control) onTicket(request []byte) error {
	if len(request) != len(ticket{})+1 {
		return fmt.Errorf("%w: a ticket of %d bytes", ErrMalformed, len(request))
	}
	p, t := k.peer, k.peer.t
	returned, use := request[:len(ticket{})], purpose(request[len(ticket{})])
	if !use.reversible() {
		return fmt.Errorf("%w: a ticket for %s", ErrMalformed, use)
	}
	if p.reversing.Add(1) > maxTickets {
		p.reversing.Add(-1)
		k.send(frameTicket, returned)
		return nil
	}
	number := t.accepted.Add(1) // connections rank in the order of their tickets, as dials do
	t.spawn(func() {
		c, err := t.connect(t.ctx, p, purposeReverse)
		p.reversing.Add(-1)
		if err != nil {
			t.cfg.Logger.Debug("no reverse connection", "node", p.node, "for", use, "error", err)
			k.send(frameTicket, returned)
			return
		}
		defer t.release(c.raw)
		if c.write(appendFrame(nil, frameTicket, returned), t.cfg.StallTimeout) == nil && c.SetDeadline(time.Time{}) == nil {
			t.serveReverse(c, use, number)
		}
	})
	return nil
}

// reversible reports whether a ticket may have this purpose. purposeRelay then stands for the bytes of a whole connection.
func (p purpose) reversible() bool {
	return p.carriesMessages() || p == purposeCalls || p == purposeFetch || p == purposeRelay
}

func (t *Transport) serveReverse(c *conn, use purpose, number uint64) {
	if use != purposeRelay {
		c.inbound, c.remote.purpose, c.remote.idle = number, use, t.cfg.IdleTimeout
		_ = t.serveAccepted(c) // it refuses only a process that has been replaced
	} else if inner := (tunnel{c}); t.track(inner, true) == nil {
		t.serve(inner, number)
	}
}
