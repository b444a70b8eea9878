package transport

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// notSent bounds the bytes that the kernel holds back for one connection beyond
// those in flight. Without it megabytes of one group's messages pile up in the
// socket, where another group's cannot overtake them.
const notSent = 256 << 10

// tuneSocket sets what accepted connections inherit from the listener, and
// dialed ones have from the start. The option is an optimization: a kernel
// without it works too, so a refusal is no error.
func tuneSocket(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, notSent)
	})
}

// withSocket calls f, unless the connection is closed or is no socket.
func withSocket(c net.Conn, f func(fd int)) {
	if socket, ok := socketOf(c); ok {
		_ = socket.Control(func(fd uintptr) { f(int(fd)) })
	}
}

func sampleTCP(c net.Conn) (s tcpSample, ok bool) {
	withSocket(c, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if ok = err == nil; ok {
			s.rtt, s.minRTT = time.Duration(info.Rtt)*time.Microsecond, time.Duration(info.Min_rtt)*time.Microsecond
			s.packets, s.retransmits, s.threshold = info.Data_segs_out, info.Total_retrans, info.Snd_ssthresh
			s.window, s.inFlight, s.segment, s.unsent = info.Snd_cwnd, info.Unacked, info.Snd_mss, info.Notsent_bytes
		}
	})
	return s, ok
}

// algorithmOf returns the name of a socket's congestion control, or "".
func algorithmOf(c net.Conn) (name string) {
	withSocket(c, func(fd int) { name, _ = unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION) })
	return name
}

func setAlgorithm(c net.Conn, name string) (err error) {
	withSocket(c, func(fd int) { err = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, name) })
	return err
}
