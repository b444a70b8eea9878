package agent

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// echoes is how many round trips are timed. The shortest counts, since it is to give a limit.
const echoes = 5

// pingAll checks every port of the peers, and returns their round trips.
func pingAll(ctx context.Context, peers []Peer) ([]time.Duration, error) {
	trips := make([]time.Duration, len(peers))
	probing, ctx := errgroup.WithContext(ctx)
	for i, p := range peers {
		probing.Go(func() (err error) {
			trips[i], err = ping(ctx, p)
			return err
		})
	}
	return trips, probing.Wait()
}

func ping(ctx context.Context, p Peer) (time.Duration, error) {
	closed := func(protocol string, port uint16, err error) error {
		return fmt.Errorf("cannot reach %s at %s, %s port %d: %w", p.Name, p.Address, protocol, port, err)
	}
	trip, err := echo(ctx, p, p.Ports.Main, echoes)
	if err != nil {
		return 0, closed("TCP", p.Ports.Main, err)
	}
	if _, err := echo(ctx, p, p.Ports.Side, 1); err != nil {
		return 0, closed("TCP", p.Ports.Side, err)
	}
	if err := echoPacket(ctx, p); err != nil {
		return 0, closed("UDP", p.Ports.Side, err)
	}
	return trip, nil
}

// dial begins a probe, which may last so long. The caller calls end.
func dial(ctx context.Context, p Peer, port uint16, kind rune, lasts time.Duration) (_ net.Conn, end func(), _ error) {
	dialer := net.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", netip.AddrPortFrom(p.Address, port).String())
	if err != nil {
		return nil, nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	end = func() { stop(); _ = conn.Close() }
	if err = conn.SetDeadline(time.Now().Add(lasts)); err == nil {
		_, err = io.WriteString(conn, p.Token+string(kind))
	}
	if err != nil {
		end()
		return nil, nil, err
	}
	return conn, end, nil
}

// echo returns the shortest of n round trips over TCP.
func echo(ctx context.Context, p Peer, port uint16, n int) (time.Duration, error) {
	conn, end, err := dial(ctx, p, port, probeEcho, probeTimeout)
	if err != nil {
		return 0, err
	}
	defer end()
	least, buf := time.Duration(math.MaxInt64), []byte{0}
	for range n {
		sent := time.Now()
		if _, err = conn.Write(buf); err == nil {
			_, err = io.ReadFull(conn, buf)
		}
		if err != nil {
			return 0, fmt.Errorf("another program seems to answer there: %w", err)
		}
		least = min(least, time.Since(sent))
	}
	return least, nil
}

var errNoEcho = errors.New("no answer")

// echoPacket uses an unconnected socket, because a host with several addresses may answer from another one.
func echoPacket(ctx context.Context, p Peer) error {
	packets, err := net.ListenUDP("udp", nil)
	if err != nil {
		return err
	}
	defer func() { _ = packets.Close() }()
	buf := make([]byte, len(p.Token)+1)
	for end := time.Now().Add(probeTimeout); time.Now().Before(end) && ctx.Err() == nil; {
		_, err := packets.WriteToUDPAddrPort([]byte(p.Token), netip.AddrPortFrom(p.Address, p.Ports.Side))
		if err := errors.Join(err, packets.SetReadDeadline(time.Now().Add(time.Second))); err != nil {
			return err
		}
		n, _, err := packets.ReadFrom(buf)
		if err == nil && string(buf[:n]) == p.Token {
			return nil
		}
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
	}
	return errNoEcho
}

// stream sends random bytes over one TCP connection, and returns the rate at which the peer has received them.
func stream(ctx context.Context, p Peer, roundTrip time.Duration) (rate float64, err error) {
	lasts := min(max(streamTrips*roundTrip, shortestStream), longestStream)
	conn, end, err := dial(ctx, p, p.Ports.Main, probeStream, lasts+probeTimeout)
	if err == nil {
		var sending sync.WaitGroup
		sending.Go(func() {
			noise := make([]byte, 1<<20)
			_, _ = rand.Read(noise) // it never fails
			err := binary.Write(conn, binary.BigEndian, lasts)
			for err == nil { // until the connection is closed
				_, err = conn.Write(noise)
			}
		})
		err = binary.Read(conn, binary.BigEndian, &rate)
		end()
		sending.Wait()
	}
	if err != nil {
		return 0, fmt.Errorf("measure the bandwidth to %s: %w", p.Name, err)
	}
	return rate, nil
}
