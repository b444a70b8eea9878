package node

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// acceptRetry exceeds the transport's longest pause after a failed Accept.
const acceptRetry = 3 * time.Second

// ownedListener closes the program's listener once. Both the transport and a start that fails close it.
//
// A listener that shares the program's port may ignore Close. Accept returns all the same, so that Shutdown does. The
// program's own Accept then stays blocked until the program closes its port or another connection arrives.
type ownedListener struct {
	net.Listener
	closed chan struct{}
	close  func() error
	failed atomic.Pointer[acceptFailure] // of the last Accept that has returned; nil if that has succeeded
}

type acceptFailure struct {
	err      error
	at       time.Time
	repeated bool
}

func ownListener(l net.Listener) *ownedListener {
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
		l.record(r.err)
		return r.conn, r.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *ownedListener) record(err error) {
	if err == nil {
		l.failed.Store(nil)
		return
	}
	l.failed.Store(&acceptFailure{err, time.Now(), l.failed.Load() != nil})
}

// fault returns why the listener accepts nothing, or nil. A listener that has ended may return any error, so one
// counts for as long as it recurs. l may be nil.
func (l *ownedListener) fault() error {
	if l == nil {
		return nil
	}
	f := l.failed.Load()
	if f == nil {
		return nil
	}
	if recurs := f.repeated && time.Since(f.at) < acceptRetry; recurs || errors.Is(f.err, net.ErrClosed) {
		return f.err
	}
	return nil
}

// Close implements net.Listener.
func (l *ownedListener) Close() error { return l.close() }
