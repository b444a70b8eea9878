package transport

import (
	"log/slog"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/vnet"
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

func TestEitherEndAsksForSmallSegments(t *testing.T) {
	t.Parallel()
	l, err := tcp{}.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	for _, asks := range []struct{ dialer, listener bool }{{true, false}, {false, false}, {false, true}} {
		if asks.listener {
			vnet.AcceptSmallSegments(l)
		}
		dialed, err := tcp{}.Dial(vnet.WithSmallSegments(t.Context(), asks.dialer), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []net.Conn{dialed, accepted} {
			var size int
			withSocket(c, func(fd int) { size, err = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
			if closeQuietly(c); err != nil || size <= vnet.SmallSegment != (asks.dialer || asks.listener) {
				t.Errorf("%+v: segments of %d bytes, %v", asks, size, err)
			}
		}
	}
}

func TestBBRWhereAllowed(t *testing.T) {
	t.Parallel()
	l, err := tcp{}.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	c, err := tcp{}.Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	want, got := "reno", ""
	withSocket(c, func(fd int) {
		if unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr") == nil {
			want = "bbr"
		}
		err = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno")
	})
	if _, ok := sampleTCP(c); !ok || err != nil {
		t.Fatalf("sampled: %t; selecting reno: %v", ok, err)
	}
	relayed := &conn{raw: tunnel{&conn{Conn: c, raw: c}}, t: &Transport{cfg: Config{Logger: slog.New(slog.DiscardHandler)}}}
	if _, ok := relayed.sample(); !ok {
		t.Error("no sample through a relay")
	}
	relayed.t.peers.Store(&map[id.Node]*peer{relayed.remote.node: {}})
	replaced, err := relayed.useBBR()
	if lacks := relayed.t.LacksBBR(relayed.remote.node); lacks != (want != "bbr") || lacks != (err != nil) {
		t.Errorf("LacksBBR is %t with %s, after error %v", lacks, want, err)
	}
	if got = algorithmOf(c); got != want || (replaced == "reno") != (want == "bbr") {
		t.Errorf("congestion control %q in place of %q; want %q", got, replaced, want)
	}
	if again, _ := relayed.useBBR(); again != "" {
		t.Errorf("%q is replaced although BBR runs or is refused", again)
	}
	if relayed.useAlgorithm("reno"); algorithmOf(c) != "reno" {
		t.Errorf("%q after the move back", algorithmOf(c))
	}
}
