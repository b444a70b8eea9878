package nodestatus

import (
	"context"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
)

// Dialer connects to the node at host:port.
type Dialer func(ctx context.Context, address string) (net.Conn, error)

type remoteKey struct{}

// WithRemote makes every request of this package accept host:port in place of a data directory. A dialer
// that ctx has already stays, so that a caller can supply the network.
func WithRemote(ctx context.Context, dial Dialer) context.Context {
	if ctx.Value(remoteKey{}) != nil {
		return ctx
	}
	return context.WithValue(ctx, remoteKey{}, dial)
}

// IsAddress reports whether target is host:port. An existing directory of that name wins.
func IsAddress(target string) bool {
	host, port, err := net.SplitHostPort(target)
	_, portErr := strconv.ParseUint(port, 10, 16)
	_, missing := os.Stat(target)
	return err == nil && portErr == nil && missing != nil && !strings.ContainsAny(host, `/\`)
}

// ServeConn serves a connection that the caller has authenticated, and returns when it is closed.
func (s *Server) ServeConn(c net.Conn) {
	conn := &watchedConn{Conn: c, closed: make(chan struct{})}
	l := &singleListener{conn: conn}
	if _ = s.http.Serve(l); l.accepted { // it fails at the second Accept, and the connection goes on
		<-conn.closed
	}
}

// remoteCallerKey marks the context of a request that has come through ServeConn.
type remoteCallerKey struct{}

// markRemoteCaller is the server's ConnContext.
func markRemoteCaller(ctx context.Context, c net.Conn) context.Context {
	if _, remote := c.(*watchedConn); remote {
		return context.WithValue(ctx, remoteCallerKey{}, true)
	}
	return ctx
}

// LocalOnly returns a route that refuses the connections of ServeConn.
func (r Route) LocalOnly() Route {
	return Route{r.pattern, func(w http.ResponseWriter, req *http.Request) {
		if req.Context().Value(remoteCallerKey{}) != nil {
			fail(w, Refusal("the node serves this request only on its local socket"))
			return
		}
		r.handler(w, req)
	}}
}

type watchedConn struct {
	net.Conn
	closed  chan struct{}
	closing sync.Once
}

// Close implements net.Conn.
func (c *watchedConn) Close() error {
	defer c.closing.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// singleListener yields one connection.
type singleListener struct {
	conn     net.Conn
	accepted bool
}

// Accept implements net.Listener.
func (l *singleListener) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

// Close implements net.Listener.
func (*singleListener) Close() error { return nil }

// Addr implements net.Listener.
func (l *singleListener) Addr() net.Addr { return l.conn.LocalAddr() }
