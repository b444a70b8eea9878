package oneport

import (
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"
)

// closePatience is how long Close waits for a program's connection, which may block until its peer has taken all data.
const closePatience = 10 * time.Millisecond

// Adopt makes a program's connection safe to use. The result can be a map key, has addresses, and may be closed
// repeatedly. Neither its RemoteAddr nor its Close waits for the peer. If c is a TLS connection, the result is not
// mistaken for the node's own TLS.
func Adopt(c net.Conn) net.Conn {
	if _, isSocket := c.(*net.TCPConn); isSocket {
		return c
	}
	return &foreign{Conn: c}
}

type foreign struct {
	net.Conn
	remote atomic.Pointer[net.Addr] // nil until the first Read has returned
	closed atomic.Bool
}

// NetConn leads to the socket, if there is one.
func (c *foreign) NetConn() net.Conn { return c.Conn }

// Read also learns the remote address. A wrapper for the PROXY protocol waits in RemoteAddr for its header, which
// is over once a Read has returned.
func (c *foreign) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.remote.Load() == nil {
		c.remote.Store(new(orUnknown(c.Conn.RemoteAddr())))
	}
	return n, err
}

// LocalAddr is never nil.
func (c *foreign) LocalAddr() net.Addr { return orUnknown(c.Conn.LocalAddr()) }

// RemoteAddr is "unknown" before the first Read.
func (c *foreign) RemoteAddr() net.Addr {
	if known := c.remote.Load(); known != nil {
		return *known
	}
	return unknownAddress{}
}

// Close sends no closing alert of TLS. A Close of the program's that outlasts closePatience ends in the background.
func (c *foreign) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	under, done := c.Conn, make(chan struct{})
	if secured, ok := under.(*tls.Conn); ok {
		under = secured.NetConn()
	}
	go func() {
		defer close(done)
		_ = under.Close() // the connection is given up either way
	}()
	select {
	case <-done:
	case <-time.After(closePatience):
	}
	return nil
}

func orUnknown(a net.Addr) net.Addr {
	if tcp, isTCP := a.(*net.TCPAddr); a == nil || isTCP && tcp == nil {
		return unknownAddress{}
	}
	return a
}

type unknownAddress struct{}

// Network implements net.Addr.
func (unknownAddress) Network() string { return "unknown" }

// String implements net.Addr.
func (unknownAddress) String() string { return "unknown" }
