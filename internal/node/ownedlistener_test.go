package node

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// sharedPort is a listener whose socket belongs to the program, so that Close does nothing.
type sharedPort struct {
	net.Listener
	conns  chan net.Conn
	closes int
}

func (p *sharedPort) Accept() (net.Conn, error) { return <-p.conns, nil }
func (p *sharedPort) Close() error              { p.closes++; return nil }

func TestCloseEndsTheAcceptOfAListenerThatIgnoresIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		port := &sharedPort{conns: make(chan net.Conn, 1)}
		l := ownListener(port)
		first, _ := net.Pipe()
		port.conns <- first
		if got, err := l.Accept(); got != first || err != nil {
			t.Fatalf("accepted %v, %v", got, err)
		}

		pending := make(chan error)
		go func() { _, err := l.Accept(); pending <- err }()
		synctest.Wait()
		if err := errors.Join(l.Close(), l.Close()); err != nil || port.closes != 1 {
			t.Fatalf("closed %d times: %v", port.closes, err)
		}
		if err := <-pending; !errors.Is(err, net.ErrClosed) {
			t.Fatalf("the pending Accept returned %v", err)
		}

		late, peer := net.Pipe()
		port.conns <- late
		if _, err := peer.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the peer of a connection that arrived after Close read %v", err)
		}
	})
}

// failingListener returns what it is sent: an error, or for nil a connection.
type failingListener struct {
	net.Listener
	results chan error
}

func (l failingListener) Accept() (net.Conn, error) { return &net.TCPConn{}, <-l.results }

func TestListenerFault(t *testing.T) {
	for name, c := range map[string]struct {
		results []error
		after   time.Duration
		want    error
	}{
		"it was closed":           {[]error{nil, net.ErrClosed}, time.Hour, net.ErrClosed},
		"its own error recurs":    {[]error{io.EOF, io.EOF}, time.Second, io.EOF},
		"one error":               {[]error{io.EOF}, 0, nil},
		"a connection has come":   {[]error{io.EOF, io.EOF, nil}, 0, nil},
		"it waits for one, again": {[]error{io.EOF, io.EOF}, acceptRetry, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			results := make(chan error, 1)
			l := ownListener(failingListener{results: results})
			for _, result := range c.results {
				results <- result
				_, _ = l.Accept()
			}
			if time.Sleep(c.after); !errors.Is(l.fault(), c.want) {
				t.Errorf("%s: got %v, want %v", name, l.fault(), c.want)
			}
		})
	}
}
