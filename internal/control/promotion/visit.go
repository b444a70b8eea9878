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

// lookupTime is how long a name may take to resolve.
const lookupTime = 1500 * time.Millisecond

// visitor connects to a node at its advertised address. Unlike the transport, it falls back on no other address.
type visitor struct {
	network *oneport.Port
	greet   func(ctx context.Context, node id.Node, address string, dial func(context.Context) (net.Conn, error)) error
}

// visit waits for silence at most, from the moment that the node's name has resolved.
func (v visitor) visit(ctx context.Context, node id.Node, address string, silence time.Duration) visit {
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
	defer time.AfterFunc(silence, cancel).Stop()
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
		if last, dialError = v.dial(ctx, address); dialError != nil {
			return nil, dialError
		}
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

// dial tries again when the program's Dial has a time limit of its own, which ends the wait for a silent node early.
// A limit below probeTime is too short for a distant site, so its error stays a doubt.
func (v visitor) dial(ctx context.Context, address string) (*watchedConn, error) {
	for {
		began := time.Now()
		conn, err := v.network.Dial(ctx, address)
		if err == nil {
			return &watchedConn{Conn: conn, dialed: began, opened: time.Now()}, nil
		}
		netError, isNetError := errors.AsType[net.Error](err)
		_, unresolved := errors.AsType[*net.DNSError](err)
		gaveUp := isNetError && netError.Timeout() && !unresolved
		if !gaveUp || ctx.Err() != nil || time.Since(began) < probeTime {
			return nil, err
		}
	}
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
