package transport

import (
	"cmp"
	"context"
	"net"
	"syscall"

	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

// singlePort is the network of a node whose gossip shares the transport's port. The program may supply the
// listener, the dialer or both.
type singlePort struct{ *oneport.Port }

func (p singlePort) base() Network { return cmp.Or[Network](p.Base, tcp{}) }

// Listen implements Network.
func (p singlePort) Listen(address string) (net.Listener, error) {
	if p.Listener != nil {
		return foreignListener{p.Listener}, nil
	}
	return p.base().Listen(address)
}

// Dial implements Network.
func (p singlePort) Dial(ctx context.Context, address string) (net.Conn, error) {
	if p.Dialer == nil {
		return p.base().Dial(ctx, address)
	}
	c, err := p.Port.Dial(ctx, address)
	if err == nil {
		tuneForeign(c)
	}
	return c, err
}

type foreignListener struct{ net.Listener }

// Accept implements net.Listener.
func (l foreignListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	tuneForeign(c)
	return oneport.Adopt(c), nil
}

// tuneForeign gives a program's connection the options of the transport's own sockets.
func tuneForeign(c net.Conn) {
	if socket, ok := socketOf(c); ok {
		_ = tuneSocket("", "", socket) // it fails only if the connection is closed, which its first use reports
	}
}

// maxWrappers bounds the search for a socket, in case a connection's NetConn returns the connection itself.
const maxWrappers = 16

// socketOf finds the socket under a connection and its wrappers.
func socketOf(c net.Conn) (syscall.RawConn, bool) {
	for range maxWrappers {
		switch wrapper := c.(type) {
		case syscall.Conn:
			socket, err := wrapper.SyscallConn()
			return socket, err == nil && socket != nil
		case interface{ NetConn() net.Conn }:
			c = wrapper.NetConn()
		default:
			return nil, false
		}
	}
	return nil, false
}

// sort passes an inbound connection to gossip, if it shares the port and the connection is its own. See oneport.Port.Sort.
func (t *Transport) sort(raw net.Conn) (net.Conn, error) {
	p, shared := t.cfg.Network.(singlePort)
	if !shared {
		return raw, nil
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.HandshakeTimeout)
	defer cancel()
	return p.Sort(ctx, raw)
}

// isAbout reports whether the error of a dial is about the address, and not about a proxy. See oneport.Port.IsAbout.
func (t *Transport) isAbout(ctx context.Context, address string, err error) bool {
	p, shared := t.cfg.Network.(singlePort)
	return !shared || p.IsAbout(ctx, address, err)
}

// handshakesOfHost bounds the unfinished handshakes of one host. Behind a proxy, all nodes seem to be one host.
func (t *Transport) handshakesOfHost() int {
	if _, shared := t.cfg.Network.(singlePort); shared {
		return t.cfg.MaxHandshakes
	}
	return maxHandshakesOfHost
}

// endpointOf returns where the process at the other end of raw, which was dialed under name, can be dialed again.
// The remote address of a connection that the program has made may be that of a proxy, or nothing.
func (t *Transport) endpointOf(raw net.Conn, name string) endpoint {
	if p, shared := t.cfg.Network.(singlePort); shared && p.Dialer != nil {
		return endpoint{name, name}
	}
	return endpoint{raw.RemoteAddr().String(), name}
}
