package oneport

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// reluctant is a connection whose RemoteAddr and Close wait for the peer. Its second Close panics.
type reluctant struct {
	net.Conn
	peerActs, closed chan struct{}
}

func (c reluctant) RemoteAddr() net.Addr { <-c.peerActs; return c.Conn.RemoteAddr() }

func (c reluctant) Close() error {
	close(c.closed)
	<-c.peerActs
	return c.Conn.Close()
}

func newReluctant() (_ reluctant, peer net.Conn) {
	near, far := net.Pipe()
	return reluctant{near, make(chan struct{}), make(chan struct{})}, far
}

func TestRemoteAddressIsKnownAfterTheFirstRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw, peer := newReluctant()
		c := Adopt(raw)
		if got := c.RemoteAddr().String(); got != "unknown" {
			t.Errorf("while the peer is silent: %s", got)
		}
		close(raw.peerActs)
		go func() { _, _ = peer.Write([]byte("x")) }()
		if wantBytes(t, c, "x"); c.RemoteAddr().String() != "pipe" {
			t.Errorf("after a read: %s", c.RemoteAddr())
		}
	})
}

func TestCloseDoesNotWaitForThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw, _ := newReluctant()
		defer close(raw.peerActs)
		c, began := Adopt(raw), time.Now()
		_, _ = c.Close(), c.Close()
		if <-raw.closed; time.Since(began) != closePatience {
			t.Errorf("closing twice took %v", time.Since(began))
		}
	})
}

func TestDialClearsTheDialersDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		p := &Port{Dialer: func(context.Context, string, string) (net.Conn, error) {
			return near, near.SetDeadline(time.Now().Add(time.Second))
		}}
		c, err := p.Dial(t.Context(), "a.test:1")
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Minute, func() { _, _ = far.Write([]byte("x")) })
		wantBytes(t, c, "x")
	})
}
