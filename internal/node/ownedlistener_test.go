package node

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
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
