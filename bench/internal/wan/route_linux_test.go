//go:build system

package wan

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// switchAlgorithm begins a connection, and selects an algorithm that every kernel has.
func switchAlgorithm(to *Host) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.Connect(fd, &unix.SockaddrInet4{Port: int(to.StreamPort), Addr: to.Address.As4()}); !errors.Is(err, unix.EINPROGRESS) {
		return err
	}
	return unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno")
}

func TestTCPSetups(t *testing.T) {
	for tcp, want := range map[TCP]struct {
		slowStart string
		refusal   error
	}{StockTCP: {"1\n", nil}, NoBBR: {"1\n", unix.EPERM}, KeepWindow: {"0\n", unix.EPERM}} {
		cfg := two(Namespaces, Link{Cut: true})
		cfg.TCP = tcp
		n, err := New(cfg)
		if errors.Is(err, ErrUnsupported) {
			t.Skip(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		hosts := n.Hosts()
		var slowStart []byte
		var refusal error
		err = hosts[0].Do(func() (err error) {
			refusal = switchAlgorithm(hosts[len(hosts)-1])
			slowStart, err = os.ReadFile("/proc/sys/net/ipv4/tcp_slow_start_after_idle")
			return err
		})
		if err := errors.Join(err, n.Close()); err != nil {
			t.Fatal(err)
		}
		if string(slowStart) != want.slowStart || !errors.Is(refusal, want.refusal) {
			t.Errorf("%q: slow start after idle is %q, and a switch gives %v", tcp, slowStart, refusal)
		}
	}
}
