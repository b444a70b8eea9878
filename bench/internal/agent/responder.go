package agent

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// A probe over TCP begins with the host's token and one of these bytes.
const (
	probeEcho   = 'e' // the host returns what it gets
	probeStream = 's' // a duration follows; the host reads for so long, and answers with the rate
)

const (
	// probeTimeout bounds each wait for another host.
	probeTimeout = 5 * time.Second
	// A stream lasts for streamTrips, within these bounds, and leaves its first half to TCP's slow start.
	streamTrips                   = 24
	shortestStream, longestStream = 3 * time.Second, 10 * time.Second

	// Free ports are chosen below those that Linux gives to outgoing connections, so that they stay free between two nodes.
	lowestPort, highestPort = 20000, 32000
	portAttempts            = 20
)

// responder answers other hosts' probes, on the ports that the nodes use later.
type responder struct {
	token string
	bind  netip.Addr
	ports Ports

	stop    context.CancelFunc
	serving sync.WaitGroup
}

func respond(self Peer) (*responder, error) {
	r := &responder{token: self.Token, bind: self.Address, ports: self.Ports}
	var err error
	for range portAttempts {
		if self.Ports == (Ports{}) {
			port := uint16(lowestPort + rand.IntN(highestPort-lowestPort))
			r.ports = Ports{Main: port, Side: port + 1}
		}
		switch err = r.open(); {
		case err == nil:
			return r, nil
		case errors.Is(err, syscall.EADDRNOTAVAIL) && r.bind.Is4():
			r.bind = netip.IPv4Unspecified()
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			r.bind = netip.IPv6Unspecified()
		case self.Ports != Ports{}:
			return nil, err
		}
	}
	return nil, err
}

// open listens on all ports, or on none.
func (r *responder) open() (err error) {
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	for _, port := range []uint16{r.ports.Main, r.ports.Side} {
		l, err := net.Listen("tcp", netip.AddrPortFrom(r.bind, port).String())
		if err != nil {
			return err
		}
		r.serve(ctx, l, func() { r.accept(ctx, l) })
	}
	packets, err := net.ListenPacket("udp", netip.AddrPortFrom(r.bind, r.ports.Side).String())
	if err != nil {
		return err
	}
	r.serve(ctx, packets, func() { r.echoPackets(packets) })
	return nil
}

// serve runs f, and closes the socket when either f or the context ends.
func (r *responder) serve(ctx context.Context, socket io.Closer, f func()) {
	ctx, done := context.WithCancel(ctx)
	r.serving.Go(func() { defer done(); f() })
	r.serving.Go(func() { <-ctx.Done(); _ = socket.Close() })
}

// close returns when the ports are free.
func (r *responder) close() {
	r.stop()
	r.serving.Wait()
}

func (r *responder) echoPackets(packets net.PacketConn) {
	for buf := make([]byte, len(r.token)+1); ; {
		n, from, err := packets.ReadFrom(buf)
		if err != nil {
			return
		}
		if string(buf[:n]) == r.token {
			_, _ = packets.WriteTo(buf[:n], from) // the prober tries again
		}
	}
}

func (r *responder) accept(ctx context.Context, l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		r.serve(ctx, conn, func() { _ = r.answer(conn) }) // the prober reports what fails
	}
}

func (r *responder) answer(conn net.Conn) error {
	head := make([]byte, len(r.token)+1)
	if err := conn.SetDeadline(time.Now().Add(longestStream + 2*probeTimeout)); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, head); err != nil {
		return err
	}
	switch string(head) {
	case r.token + string(probeEcho):
		_, err := io.Copy(conn, conn)
		return err
	case r.token + string(probeStream):
		return timeStream(conn)
	}
	return fmt.Errorf("no probe from %s", conn.RemoteAddr())
}

// timeStream answers with the rate in the second half of a stream, by this host's clock alone.
func timeStream(conn net.Conn) error {
	var lasts time.Duration
	if err := binary.Read(conn, binary.BigEndian, &lasts); err != nil {
		return err
	}
	began, buf := time.Now(), make([]byte, 1<<20)
	var counted int
	var since, last time.Duration // counted has arrived between them
	for last < lasts {
		n, err := conn.Read(buf)
		if err != nil {
			return err
		}
		if last = time.Since(began); last < lasts/2 {
			since = last
		} else {
			counted += n
		}
	}
	if err := binary.Write(conn, binary.BigEndian, float64(counted)/(last-since).Seconds()); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, conn) // closing now would reset the connection, and might lose the answer
	return err
}
