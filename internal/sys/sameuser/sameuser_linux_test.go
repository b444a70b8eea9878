package sameuser

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

func current(t testing.TB) User {
	t.Helper()
	u, ok := Current()
	if !ok {
		t.Skip("this kernel does not tell who owns a socket")
	}
	return u
}

func listen(t testing.TB, host string) net.Listener {
	t.Helper()
	l, err := vnet.OS{}.Listen(net.JoinHostPort(host, "0"))
	if err != nil {
		t.Skipf("the machine lacks the address: %v", err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func dial(t testing.TB, l net.Listener) net.Conn {
	t.Helper()
	c, err := vnet.OS{}.Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func expectNext(t *testing.T, l net.Listener, dialed net.Conn) {
	t.Helper()
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if got, want := c.RemoteAddr().String(), dialed.LocalAddr().String(); got != want {
		t.Errorf("accepted %s, want %s", got, want)
	}
}

func TestOwnConnectionsPass(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "127.0.0.2", "::1"} {
		t.Run(host, func(t *testing.T) {
			u, l := current(t), listen(t, host)
			c := dial(t, l)
			if err := u.CheckDialed(c); err != nil { // before it is accepted
				t.Error(err)
			}
			expectNext(t, u.Listener(l, func(err error) { t.Error(err) }), c)
		})
	}
}

func TestOtherUsersAreRefusedInBothDirections(t *testing.T) {
	other, l := current(t)+1, listen(t, "127.0.0.1")
	reports, ended := make(chan error, 2), make(chan error)
	go func() {
		_, err := other.Listener(l, func(err error) { reports <- err }).Accept()
		ended <- err
	}()
	for range 2 {
		c := dial(t, l)
		if err := other.CheckDialed(c); !errors.Is(err, ErrOtherUser) {
			t.Errorf("the dialer got %v", err)
		}
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the listener has not closed the connection: %v", err)
		}
	}
	_ = l.Close()
	if err := <-ended; !errors.Is(err, net.ErrClosed) || len(reports) != 1 {
		t.Errorf("Accept returned %v after %d reports", err, len(reports))
	}
}

// Nobody can tell who has dialed a connection that is closed already.
func TestConnectionWithoutOwnerIsSkipped(t *testing.T) {
	u, l := current(t), listen(t, "127.0.0.1")
	closed, reset := dial(t, l), dial(t, l).(*net.TCPConn)
	if err := errors.Join(closed.Close(), reset.SetLinger(0), reset.Close()); err != nil {
		t.Fatal(err)
	}
	expectNext(t, u.Listener(l, func(err error) { t.Error(err) }), dial(t, l))
}

func TestListenerIsNotTakenForAConnection(t *testing.T) {
	current(t)
	a, b := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	if u, err := owner(addrPort(a.Addr()), addrPort(b.Addr())); !errors.Is(err, errNoSocket) {
		t.Errorf("got user %d, %v", u, err)
	}
}

func TestClosedListenerCountsAsARefusal(t *testing.T) {
	u, l := current(t), listen(t, "127.0.0.1")
	c := dial(t, l)
	_ = l.Close()
	if err := u.CheckDialed(c); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v", err)
	}
}

type wrapping struct{ net.Listener }

func (l wrapping) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return struct{ net.Conn }{c}, err
}

func TestWrappedConnectionsPass(t *testing.T) {
	other, l := current(t)+1, listen(t, "127.0.0.1")
	expectNext(t, other.Listener(wrapping{l}, func(err error) { t.Error(err) }), dial(t, l))
}

func BenchmarkCheck(b *testing.B) {
	u, c := current(b), dial(b, listen(b, "127.0.0.1"))
	for b.Loop() {
		if err := u.CheckDialed(c); err != nil {
			b.Fatal(err)
		}
	}
}
