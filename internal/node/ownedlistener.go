package node

import (
	"net"
	"sync"
)

// ownedListener closes the program's listener once. Both the transport and a start that fails close it.
//
// A listener that shares the program's port may ignore Close. Accept returns all the same, so that Shutdown does. The
// program's own Accept then stays blocked until the program closes its port or another connection arrives.
type ownedListener struct {
	net.Listener
	closed chan struct{}
	close  func() error
}

func ownListener(l net.Listener) net.Listener {
	closed := make(chan struct{})
	return &ownedListener{Listener: l, closed: closed, close: sync.OnceValue(func() error {
		close(closed)
		return l.Close()
	})}
}

// Accept implements net.Listener.
func (l *ownedListener) Accept() (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	accepted := make(chan result)
	go func() {
		conn, err := l.Listener.Accept()
		select {
		case accepted <- result{conn, err}:
		case <-l.closed:
			if err == nil {
				_ = conn.Close() // the peer dials again
			}
		}
	}()
	select {
	case r := <-accepted:
		return r.conn, r.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *ownedListener) Close() error { return l.close() }
