package promotion

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

// lookupTime is how long a name may take to resolve. With probeTime, it fits into the coordinator's wait for a probe.
const lookupTime = 1500 * time.Millisecond

// visitor connects to a node at its advertised address. Unlike the transport, it falls back on no other address.
type visitor struct {
	network *oneport.Port
	greet   func(ctx context.Context, node id.Node, address string, dial func(context.Context) (net.Conn, error)) error
}

// visit gives the node probeTime from the moment that its name has resolved.
func (v visitor) visit(ctx context.Context, node id.Node, address string) visit {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return visit{ended: locating, err: err}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan visit, 1)
	go func() { done <- v.connect(ctx, node, address) }()
	if v.network.Dialer == nil { // the program's Dial may resolve names in its own way
		if _, err := v.lookUp(ctx, host); err != nil {
			cancel()
			<-done
			return visit{ended: locating, err: err}
		}
	}
	defer time.AfterFunc(probeTime, cancel).Stop()
	return <-done
}

func (v visitor) lookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	return v.network.LookUp(ctx, host)
}

// connect dials and greets the node, until ctx ends.
func (v visitor) connect(ctx context.Context, node id.Node, address string) visit {
	var dialError error
	var last *watchedConn
	err := v.greet(ctx, node, address, func(ctx context.Context) (net.Conn, error) {
		last = &watchedConn{dialed: time.Now()}
		if last.Conn, dialError = v.network.Dial(ctx, address); dialError != nil {
			return nil, dialError
		}
		last.opened = time.Now()
		return last, nil
	})
	result := visit{ended: dialing, err: err, timedOut: ctx.Err() != nil}
	switch _, unresolved := errors.AsType[*net.DNSError](dialError); {
	case dialError == nil:
		result.ended, result.cutShort = greeting, result.timedOut && last != nil && !last.isSilent()
	case unresolved:
		result.ended = locating
	case !v.network.IsAbout(ctx, address, dialError):
		result.ended = proxying
	}
	return result
}

// watchedConn tells a server that is silent from one that is far away.
type watchedConn struct {
	net.Conn
	dialed, opened time.Time
	answered       atomic.Bool
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.answered.Store(true)
	}
	return n, err
}

// isSilent reports whether nothing has arrived within two round trips. The dial has taken at least one.
func (c *watchedConn) isSilent() bool {
	return !c.answered.Load() && time.Since(c.opened) >= 2*c.opened.Sub(c.dialed)
}
