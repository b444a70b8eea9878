package transport

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestBothEndsLimitUnsentBytes(t *testing.T) {
	t.Parallel()
	l, err := tcp{}.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	dialed, err := tcp{}.Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = dialed.Close() }()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = accepted.Close() }()
	for name, c := range map[string]net.Conn{"dialed": dialed, "accepted": accepted} {
		socket, err := c.(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		if err := socket.Control(func(fd uintptr) {
			if got, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT); got != notSent {
				t.Errorf("%s socket: TCP_NOTSENT_LOWAT is %d, %v", name, got, err)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
}
