package oneport

import (
	"crypto/tls"
	"net"
)

// Adopt makes a program's connection safe to use: the result can be a map key and has addresses. If c is
// a TLS connection, the result is not mistaken for the node's own TLS.
func Adopt(c net.Conn) net.Conn {
	if _, isSocket := c.(*net.TCPConn); isSocket {
		return c
	}
	return &foreign{c}
}

type foreign struct{ net.Conn }

// NetConn leads to the socket, if there is one.
func (c *foreign) NetConn() net.Conn { return c.Conn }

// LocalAddr is never nil.
func (c *foreign) LocalAddr() net.Addr { return orUnknown(c.Conn.LocalAddr()) }

// RemoteAddr is never nil.
func (c *foreign) RemoteAddr() net.Addr { return orUnknown(c.Conn.RemoteAddr()) }

// Close does not wait for the peer to take TLS's closing alert.
func (c *foreign) Close() error {
	if secured, ok := c.Conn.(*tls.Conn); ok {
		return secured.NetConn().Close()
	}
	return c.Conn.Close()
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
