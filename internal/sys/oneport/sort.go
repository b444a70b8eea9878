package oneport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
)

// The first bytes of the connections that are not plain ones of the transport.
const (
	tlsHandshake = 22
	labeled      = 244
	// PacketStream begins a stream of gossip's packets.
	PacketStream = 245
)

// The results of Sort that are not the transport's connections.
var (
	// ErrTaken says that gossip owns the connection now.
	ErrTaken = errors.New("the connection is gossip's")
	// ErrUnused says that the connection ended before it was of use to either layer, as a health check does.
	ErrUnused = errors.New("the connection carried nothing")
)

// Sort reads the beginning of an inbound connection, within the deadline that the caller has set. If the connection is
// the transport's, Sort has written nothing, and the result repeats what it has read. Otherwise the error is ErrTaken,
// or ErrUnused, after which the caller closes raw. ctx bounds the wait for gossip.
func (p *Port) Sort(ctx context.Context, raw net.Conn) (net.Conn, error) {
	c, err := peek(raw)
	routed := false
	if err == nil && c.first == tlsHandshake {
		c, routed, err = acceptRouted(c)
	}
	switch {
	case err != nil:
	case c.first == labeled || c.first == PacketStream:
		err = p.inbox.open().put(ctx, c)
	case routed:
		err = fmt.Errorf("first byte %d inside gossip's TLS", c.first)
	default:
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnused, err)
	}
	return nil, ErrTaken
}

// Conn is a connection that repeats the bytes that were read to sort it.
type Conn struct {
	net.Conn
	first  byte
	unread []byte
}

func peek(c net.Conn) (*Conn, error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, err
	}
	return &Conn{c, first[0], first}, nil
}

// CarriesPackets reports whether the connection begins with PacketStream.
func (c *Conn) CarriesPackets() bool { return c.first == PacketStream }

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil // a TLS hello has some kilobytes
	}
	return n, nil
}

// inbox is gossip's listener on a single port. It has no backlog: a connection waits among the transport's
// unfinished handshakes, which are bounded.
type inbox struct {
	made, closed sync.Once
	conns        chan net.Conn
	done         chan struct{}
}

func (l *inbox) open() *inbox {
	l.made.Do(func() { l.conns, l.done = make(chan net.Conn), make(chan struct{}) })
	return l
}

func (l *inbox) put(ctx context.Context, c net.Conn) error {
	select {
	case l.conns <- c:
		return nil
	case <-l.done:
		return net.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Accept implements net.Listener.
func (l *inbox) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *inbox) Close() error {
	l.closed.Do(func() { close(l.done) })
	return nil
}

// Addr implements net.Listener. The transport knows the port.
func (*inbox) Addr() net.Addr { return unknownAddress{} }
